import Foundation
import Testing

/// Members whose standard error is a full pipe.
@Suite("Blocked log output", .blocking)
struct LogPipeTests {
    /// A full named pipe at the path of a member's log file.
    private final class FullPipe {
        private let descriptor: Int32

        init(_ path: String) throws {
            guard mkfifo(path, 0o600) == 0 else { throw Failure("mkfifo \(path): \(String(cString: strerror(errno)))") }
            descriptor = open(path, O_RDWR | O_NONBLOCK)
            guard descriptor >= 0 else { throw Failure("open \(path)") }
            let line = [UInt8](repeating: UInt8(ascii: "x"), count: 4095) + [UInt8(ascii: "\n")]
            while write(descriptor, line, line.count) > 0 {}
        }

        deinit { close(descriptor) }

        /// Reads from the pipe until the output contains `text`, and returns the output.
        func drain(until text: String) -> String {
            var bytes: [UInt8] = []
            var chunk = [UInt8](repeating: 0, count: 64 << 10)
            _ = eventually(within: 20) {
                while true {
                    let count = read(descriptor, &chunk, chunk.count)
                    if count <= 0 { break }
                    bytes += chunk.prefix(count)
                }
                return String(decoding: bytes, as: UTF8.self).contains(text)
            }
            return String(decoding: bytes, as: UTF8.self)
        }
    }

    private func awaitHealthy(_ member: LocalCluster.Member) -> Bool {
        eventually(within: Server.startSeconds) {
            (try? member.client(timeoutSeconds: 5).request("GET", "/health"))?.status == 200
        }
    }

    @Test("Members elect a leader, serve and stop normally, and their log lines arrive in order once the pipe is read")
    func blockedLogDoesNotStallMembers() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(
            ["a", "b", "c"], in: testDir, flags: ["--log-level", "debug", "--log-format=text"])
        let pipes = try cluster.members.map { try FullPipe($0.directory + ".log") }
        for member in cluster.members { try member.spawn() }
        for member in cluster.members { try #require(awaitHealthy(member), "\(member.name) is not healthy") }
        #expect(try cluster.members[0].client().put("/a", "1").isSuccess)

        let leader = try cluster.leader()
        leader.kill()
        let rest = cluster.members.filter { $0 !== leader }
        #expect(try rest[0].client().put("/a", "2").isSuccess)
        #expect(try rest[1].client().put("/a", "3").isSuccess)

        let index = try #require(cluster.members.firstIndex { $0 === rest[0] })
        let text = pipes[index].drain(until: "ready to serve client requests")
        let steps = ["name = \(rest[0].name)", "starting member", "ready to serve client requests"].map {
            text.range(of: $0)?.lowerBound
        }
        #expect(
            !steps.contains(nil) && steps.compactMap { $0 } == steps.compactMap { $0 }.sorted(), "\(text.suffix(4000))")

        // One member's pipe is still full, and it must exit anyway.
        for member in rest { #expect(try member.stop() == .signal(SIGTERM)) }
    }

    @Test("A member that cannot start exits, and logs the reason if the pipe is read")
    func failedStartExitsDespiteBlockedLog() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let pipe = try FullPipe(testDir("second.log"))
        let url = "http://127.0.0.1:\(try Ports.free())"
        let child = try Child(
            Program.server,
            [
                "--data-dir", testDir("data"), "--listen-client-urls", url, "--advertise-client-urls", url,
                "--listen-peer-urls", "http://127.0.0.1:\(try Ports.free())",
            ], output: testDir("second.log"))
        let termination = child.wait(seconds: 20)
        #expect(termination == .exit(1))
        #expect(!pipe.drain(until: "x").contains("is in use by process"))

        let again = try Child(
            Program.server,
            [
                "--data-dir", testDir("data"), "--listen-client-urls", url, "--advertise-client-urls", url,
                "--listen-peer-urls", "http://127.0.0.1:\(try Ports.free())",
            ], output: testDir("second.log"))
        #expect(pipe.drain(until: "is in use by process").contains("in use by process \(server.child.pid)"))
        #expect(again.wait(seconds: 20) == .exit(1))
    }
}
