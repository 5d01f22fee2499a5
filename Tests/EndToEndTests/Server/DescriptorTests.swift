import Foundation
import TestSupport
import Testing

/// A server that runs out of file descriptors.
@Suite("Out of file descriptors", .blocking)
struct DescriptorTests {
    @Test("Existing connections are served, and new ones wait without busy-looping until descriptors are free")
    func newConnectionsWaitWithoutSpinningWhenDescriptorsRunOut() throws {
        try Program.skipUnlessInstalled("prlimit")
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let client = server.client()
        #expect(try client.put("/before", "1").isSuccess)
        let pid = server.child.pid
        let limit = try openDescriptorCount(of: pid) + 8
        let limited = try Run("prlimit", ["--pid", "\(pid)", "--nofile=\(limit):\(limit)"])
        #expect(limited.succeeded, "\(limited.text)")

        let idleClients = try (0..<20).map { _ in try RawClient(port: Int(server.port)) }
        // The count can exceed the limit because of descriptors that were open before it was lowered.
        #expect(try eventually { try openDescriptorCount(of: pid) >= limit })
        let late = server.client(timeoutSeconds: 30)
        let requests = ConcurrentRequests()
        requests.start("late", server.port) { try $0.put("/late", "1") }
        let before = try cpuTicks(of: pid)
        for number in 1...20 {
            #expect(try client.put("/meanwhile/\(number)", "1").isSuccess)
            usleep(100_000)
        }
        let ticks = try cpuTicks(of: pid) - before
        // Two seconds are 200 ticks. A busy accept loop would use nearly all of them.
        #expect(ticks < 100, "\(ticks) CPU ticks in two seconds")
        #expect(try client.get("/late").status == 404, "the connection was accepted despite the limit")

        for one in idleClients { one.hangUp() }
        for (_, response) in try requests.awaitResponses(within: 20) { #expect(response.isSuccess, "\(response.text)") }
        #expect(try late.get("/late").decodeBody().node?.value == "1")
        #expect(try server.stop() == .signal(SIGTERM))
    }

    @Test("A flood of clients leaves enough descriptors for peers: a restarted member reconnects and writes continue")
    func clientFloodLeavesDescriptorsForPeers() throws {
        try Program.skipUnlessInstalled("prlimit")
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        for member in cluster.members { member.launcher = ["prlimit", "--nofile=190:190"] }
        try cluster.start()
        let a = try cluster["a"]
        let b = try cluster["b"]
        let c = try cluster["c"]
        #expect(try a.client().put("/before", "1").isSuccess)
        // Flood the peer ports too.
        var idleClients: [RawClient] = []
        for port in [a.port, b.port, a.listenPeerPort, b.listenPeerPort] {
            for _ in 0..<190 { if let one = try? RawClient(port: Int(port)) { idleClients.append(one) } }
        }
        try a.awaitLog("client connections; a new one replaces an idle one")

        c.kill()
        try c.start()
        #expect(try c.client().put("/after", "1").isSuccess)
        b.kill()
        #expect(eventually(within: 30) { (try? c.client().put("/one/less", "1"))?.isSuccess == true })
        // This plain read goes to another member than the write, which may not have applied it yet.
        #expect(try eventually { try a.client().get("/after").decodeBody().node?.value == "1" })
        withExtendedLifetime(idleClients) {}
    }

    private func openDescriptorCount(of pid: pid_t) throws -> Int {
        try FileManager.default.contentsOfDirectory(atPath: "/proc/\(pid)/fd").count
    }

    /// User and system CPU time, in ticks of 10 ms.
    private func cpuTicks(of pid: pid_t) throws -> Int {
        let text = try String(contentsOfFile: "/proc/\(pid)/stat", encoding: .utf8)
        // The second field is the process name in parentheses, which may contain any character.
        let fields = text[(text.lastIndex(of: ")") ?? text.startIndex)...].split(separator: " ")
        guard fields.count > 13, let user = Int(fields[12]), let system = Int(fields[13]) else {
            throw Failure("unexpected format: \(text)")
        }
        return user + system
    }
}
