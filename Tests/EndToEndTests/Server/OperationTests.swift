import Foundation
import Testing

/// The server's interface to the operating system: log output, systemd notifications and signals.
@Suite("Operation: logs, systemd, signals", .blocking)
struct OperationTests {
    /// Stands in for systemd's notification socket.
    private final class NotifySocket {
        let path: String
        private let descriptor: Int32

        init(_ path: String) throws {
            self.path = path
            descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
            var address = sockaddr_un()
            address.sun_family = sa_family_t(AF_UNIX)
            let bytes = Array(path.utf8)
            guard bytes.count < MemoryLayout.size(ofValue: address.sun_path) else {
                throw Failure("\(path) is too long for a socket")
            }
            withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: bytes) }
            let isBound = withUnsafePointer(to: &address) {
                $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                    Glibc.bind(descriptor, $0, socklen_t(MemoryLayout<sockaddr_un>.size)) == 0
                }
            }
            guard isBound else { throw Failure("cannot bind \(path)") }
        }

        deinit { close(descriptor) }

        /// Returns the messages received since the last call.
        func messages() -> [String] {
            var messages: [String] = []
            var buffer = [UInt8](repeating: 0, count: 4096)
            while case let count = recv(descriptor, &buffer, buffer.count, Int32(MSG_DONTWAIT)), count > 0 {
                messages.append(String(decoding: buffer[..<count], as: UTF8.self))
            }
            return messages
        }
    }

    @Test("systemd receives ready, watchdog, reloading and stopping notifications")
    func systemdIsNotifiedOfReadyWatchdogReloadAndStop() throws {
        let testDir = try TestDirectory()
        let socket = try NotifySocket(testDir("notify"))
        let server = try Server(
            testDir("data"), environment: ["NOTIFY_SOCKET": socket.path, "WATCHDOG_USEC": "100000"])
        var received: [String] = []
        func awaitMessage(_ message: String, times: Int = 1) -> Bool {
            eventually(within: 20) {
                received += socket.messages()
                return received.count { $0.hasPrefix(message) } >= times
            }
        }
        #expect(awaitMessage("READY=1"))
        #expect(awaitMessage("WATCHDOG=1", times: 5))
        server.child.send(SIGHUP)
        #expect(awaitMessage("READY=1", times: 2))
        #expect(received.contains { $0.wholeMatch(of: /RELOADING=1\nMONOTONIC_USEC=\d+/) != nil })
        #expect(!received.contains("STOPPING=1"))
        #expect(try server.stop() == .signal(SIGTERM))
        #expect(awaitMessage("STOPPING=1"))
    }

    @Test(
        "No watchdog ping is sent if WATCHDOG_PID names another process, and READY is not sent before there is a quorum"
    )
    func noNotificationBeforeQuorumOrForForeignWatchdog() throws {
        let testDir = try TestDirectory()
        let socket = try NotifySocket(testDir("notify"))
        let cluster = try LocalCluster(["a", "b"], in: testDir)
        let a = cluster.members[0]
        a.environment = ["NOTIFY_SOCKET": socket.path, "WATCHDOG_USEC": "1000", "WATCHDOG_PID": "1"]
        try a.spawn()
        try a.awaitLog("listening for peers")
        a.child?.send(SIGHUP)
        usleep(500_000)
        #expect(socket.messages() == [])
        try cluster.members[1].spawn()
        try a.awaitReady()
        #expect(eventually { socket.messages().contains("READY=1") })
    }

    @Test func memberThatHasExecutedItselfAgainPingsWithoutAQuorum() throws {
        let testDir = try TestDirectory()
        let socket = try NotifySocket(testDir("notify"))
        let cluster = try LocalCluster(["a", "b"], in: testDir)
        let a = cluster.members[0]
        a.environment = ["NOTIFY_SOCKET": socket.path, "WATCHDOG_USEC": "100000", "ETCLITE_PROCESS_NAME": "etclite"]
        try a.spawn()
        #expect(eventually { socket.messages().contains("WATCHDOG=1") })
    }

    private struct LogLine: Decodable {
        let level, ts, logger, msg: String
    }

    @Test("With the JSON log format, every line is a JSON object")
    func jsonLogHasOneObjectPerLine() throws {
        let testDir = try TestDirectory()
        for (name, flags) in [("format", ["--log-format", "json"]), ("zap", ["--logger=zap"])] {
            let server = try Server(testDir(name), flags: flags)
            #expect(try server.stop() == .signal(SIGTERM))
            var lines: [LogLine] = []
            for line in server.log.split(separator: "\n") {
                lines.append(try JSONDecoder().decode(LogLine.self, from: Data(line.utf8)))
            }
            let ready = try #require(lines.first { $0.msg == "ready to serve client requests" })
            #expect(ready.level == "info" && ready.logger == "embed")
            #expect(ready.ts.wholeMatch(of: /\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z/) != nil)
            #expect(lines.contains { $0.msg == "received signal; shutting down" })
        }
        let both = try Server(testDir("both"), flags: ["--logger=zap", "--log-format=text"])
        #expect(both.log.contains(" I | embed: ready to serve client requests\n") && !both.log.contains("{\"level\""))
    }

    @Test("The log is written to several outputs, and a rotated file is recreated")
    func logGoesToAllOutputsAndReopensRotatedFile() throws {
        let testDir = try TestDirectory()
        let files = [testDir("one.txt"), testDir("two.txt")]
        let server = try Server(testDir("data"), flags: ["--log-outputs", (["stderr"] + files).joined(separator: ",")])
        func log(_ path: String) -> String { String(decoding: (try? Files.read(path)) ?? [], as: UTF8.self) }
        for file in files { #expect(eventually { log(file) == server.log }, "\(log(file))") }
        try FileManager.default.moveItem(atPath: files[1], toPath: files[1] + ".1")
        server.child.send(SIGHUP)
        #expect(
            eventually {
                log(files[1]).contains("received hangup signal") || log(files[0]).contains("received hangup signal")
            })
        #expect(try server.stop() == .signal(SIGTERM))
        #expect(log(files[0]) == server.log && server.log.contains("closed etcd server"))
        #expect(log(files[1] + ".1") + log(files[1]) == server.log && log(files[1]).contains("closed etcd server"))
    }

    @Test(
        "SIGHUP reloads the log level from the configuration file and reopens the log file without interrupting clients"
    )
    func sighupReloadsLogLevelAndReopensLogFile() throws {
        let testDir = try TestDirectory()
        let file = testDir("log.txt")
        let port = try Ports.free()
        let peer = try Ports.free()
        let url = "http://127.0.0.1:\(port)"
        let peerURL = "http://127.0.0.1:\(peer)"
        func configure(_ level: String) throws {
            let text = """
                log-level: \(level)
                log-outputs: ['\(file)']
                data-dir: \(testDir("data"))
                listen-client-urls: \(url)
                advertise-client-urls: \(url)
                listen-peer-urls: \(peerURL)
                initial-advertise-peer-urls: \(peerURL)
                initial-cluster: default=\(peerURL)
                """
            try Files.write(Array(text.utf8), to: testDir("conf.yml"))
        }
        try configure("info")
        let server = try Child(Program.server, ["--config-file", testDir("conf.yml")], output: testDir("output"))
        func log(_ path: String) -> String { String(decoding: (try? Files.read(path)) ?? [], as: UTF8.self) }
        guard eventually(within: Server.startSeconds, { log(file).contains("ready to serve client requests") }) else {
            throw Failure("the server did not start: \(server.text) \(log(file))")
        }
        let client = HTTPClient(port: port)
        let stream = try Socket(connectingTo: port)
        try stream.send(Array("GET /v2/keys/k?wait=true HTTP/1.1\r\nHost: x\r\n\r\n".utf8))

        try configure("debug")
        try FileManager.default.moveItem(atPath: file, toPath: file + ".1")
        server.send(SIGHUP)
        #expect(eventually { log(file).contains("log level = debug") }, "\(log(file))")
        #expect(!log(file + ".1").contains("log level = debug") && log(file + ".1").contains("ready to serve"))
        // An invalid configuration file leaves the settings unchanged.
        try Files.write(Array("log-level: [\n".utf8), to: testDir("conf.yml"))
        server.send(SIGHUP)
        #expect(eventually { log(file).contains("cannot reload the configuration") }, "\(log(file))")
        try configure("warn")
        server.send(SIGHUP)
        #expect(eventually { log(file).components(separatedBy: "hangup").count == 3 }, "\(log(file))")

        #expect(try client.put("/k", "v").isSuccess)
        #expect(try String(decoding: stream.receive(), as: UTF8.self).contains("200 OK"))
        #expect(server.termination == nil)
        server.send(SIGTERM)
        #expect(server.wait(seconds: 20) == .signal(SIGTERM))
        #expect(server.text == "")
    }

    @Test(
        "As PID 1 of a container, the server exits with 0 on SIGTERM",
        .enabled(if: geteuid() == 0 && Program.isInstalled("unshare"), "needs root and unshare"))
    func serverAsPID1ExitsWithZeroOnSIGTERM() throws {
        let testDir = try TestDirectory()
        guard try Run("unshare", ["--pid", "--fork", "true"]).succeeded else { try Test.cancel("needs PID namespaces") }
        let port = try Ports.free()
        let peer = try Ports.free()
        let url = "http://127.0.0.1:\(port)"
        let peerURL = "http://127.0.0.1:\(peer)"
        let outer = try Child(
            "unshare",
            [
                "--pid", "--fork", "--kill-child", Program.server, "--data-dir", testDir("data"),
                "--listen-client-urls", url,
                "--advertise-client-urls", url, "--listen-peer-urls", peerURL, "--initial-advertise-peer-urls", peerURL,
                "--initial-cluster", "default=\(peerURL)",
            ], output: testDir("log"))
        guard eventually(within: Server.startSeconds, { outer.text.contains("ready to serve client requests") }) else {
            throw Failure("the server did not start: \(outer.text)")
        }
        let children = try String(decoding: Files.read("/proc/\(outer.pid)/task/\(outer.pid)/children"), as: UTF8.self)
        let inner = try #require(pid_t(children.split(separator: " ").first.map(String.init) ?? ""))
        kill(inner, SIGTERM)
        #expect(outer.wait(seconds: 20) == .exit(0), "\(outer.text)")
    }
}
