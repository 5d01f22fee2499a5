import Foundation
import Testing

/// The log of real members: etcd 3.5's form, the outputs, rotation and slow requests.
@Suite("Logging", .blocking)
struct LoggingTests {
    private typealias Line = [String: Any]

    /// The complete lines of a JSON log, with the given message.
    private static func lines(_ log: String, _ message: String) -> [Line] {
        log.components(separatedBy: "\n").dropLast().filter { $0.contains(#""msg":"\#(message)""#) }.compactMap {
            try? JSONSerialization.jsonObject(with: Data($0.utf8)) as? Line
        }
    }

    private static func awaitLine(
        _ message: String, in log: @autoclosure () -> String, where matches: (Line) -> Bool = { _ in true }
    ) throws -> Line {
        _ = eventually(within: 60) { lines(log(), message).contains(where: matches) }
        guard let line = lines(log(), message).first(where: matches) else {
            throw Failure("no \"\(message)\" in \(log())")
        }
        return line
    }

    /// Parses a duration below a minute, as Go formats it.
    private static func seconds(_ field: Any?) throws -> Double {
        let text = try #require(field as? String)
        let number = text.prefix { $0.isASCII && ($0.isNumber || $0 == ".") }
        let units: [Substring: Double] = ["ns": 1e-9, "µs": 1e-6, "ms": 1e-3, "s": 1]
        let unit = try #require(units[text.dropFirst(number.count)])
        return try #require(Double(number)) * unit
    }

    private static func text(_ path: String) -> String {
        String(decoding: (try? Files.read(path)) ?? [], as: UTF8.self)
    }

    @Test("Start, restart, member changes and shutdown have the messages and fields of etcd 3.5")
    func lifecycleLinesHaveEtcdsForm() throws {
        let cluster = try LocalCluster(["a", "b"], in: TestDirectory(), flags: ["--log-level=INFO"])
        try cluster.start()
        let a = cluster.members[0]
        let b = cluster.members[1]
        let own = try a.id()
        let other = try b.id()
        for message in [
            "starting local member", "now serving peer/client/metrics",
            "published local member to cluster through raft",
        ] {
            #expect(try Self.awaitLine(message, in: a.log)["local-member-id"] as? String == own)
        }
        let serving = try Self.awaitLine("serving client traffic insecurely; this is strongly discouraged!", in: a.log)
        #expect(serving["address"] as? String == "127.0.0.1:\(a.port)" && serving["caller"] is String)

        let client = V3JSONClient(port: a.port)
        let url = "http://127.0.0.1:\(try Ports.free())"
        var added: Line?
        #expect(
            try eventually(within: 60) {
                added =
                    try client.call("cluster/member/add", ["peerURLs": [url], "isLearner": true])?["member"] as? Line
                return added != nil
            })
        let line = try Self.awaitLine("added member", in: a.log) { $0["added-peer-peer-urls"] as? [String] == [url] }
        #expect(line["added-peer-is-learner"] as? Bool == true)
        _ = try client.call("cluster/member/remove", ["ID": added?["ID"] ?? ""])
        let removed = try Self.awaitLine("removed member", in: a.log)
        #expect(removed["removed-remote-peer-id"] as? String == line["added-peer-id"] as? String)

        try a.stop()
        #expect(try Self.awaitLine("received signal; shutting down", in: a.log)["signal"] as? String == "terminated")
        #expect(try Self.awaitLine("closed etcd server", in: a.log)["name"] as? String == "a")
        try a.start()
        #expect(try Self.awaitLine("restarting local member", in: a.log)["commit-index"] as? Int ?? 0 > 0)
        let established = "established TCP streaming connection with remote peer"
        #expect(try Self.awaitLine(established, in: a.log)["remote-peer-id"] as? String == other)
    }

    @Test("A member that dials its own port does not log the line that makes Bitnami's image delete its data")
    func selfConnectionIsNotReportedAsAReplacedMember() throws {
        let cluster = try LocalCluster(["a"], in: TestDirectory(), flags: ["--log-level=info"])
        try cluster.start()
        let member = cluster.members[0]
        let client = V3JSONClient(port: member.port)
        let url = "http://localhost:\(member.listenPeerPort)"
        try #require(
            try eventually(within: 60) {
                try client.call("cluster/member/add", ["peerURLs": [url], "isLearner": true])?["member"] != nil
            })
        try member.awaitLog("streaming request ignored (ID mismatch")
        #expect(!member.log.contains("ignored streaming request; ID mismatch"))
    }

    @Test("Scripts that wait for a line of etcd 3.5 also find it in the text format")
    func textFormatHasAwaitedLines() throws {
        let cluster = try LocalCluster(["a", "b"], in: TestDirectory())
        try cluster.start()
        for text in [
            "established TCP streaming connection with remote peer", "serving client traffic insecurely",
            "published local member to cluster through raft", "now serving peer/client/metrics",
        ] { try cluster.members[0].awaitLog(text) }
    }

    @Test("A slow request is logged with its range, user, client, result and stages, and without values or passwords")
    func slowRequestsLeaveATrace() throws {
        let testDir = try TestDirectory()
        let server = try Server(
            testDir("data"),
            flags: [
                "--logger=zap", "--warning-unary-request-duration=1ns", "--experimental-warning-apply-duration=1ns",
            ])
        func control(_ arguments: String...) throws {
            let run = try Run(
                Program.client, ["--endpoints=127.0.0.1:\(server.port)", "--command-timeout=60s"] + arguments,
                environment: ["ETCDCTL_API": "3"])
            #expect(run.succeeded, "\(run.text)")
        }
        let client = V3JSONClient(port: server.port)
        for number in 1...3 { _ = try client.put("/big/\(number)", String(repeating: "secret", count: 20_000)) }
        _ = try client.put("/" + String(repeating: "k", count: 100_000), "secret")
        #expect(try server.client().put("/v2", "secret").isSuccess)
        try control("user", "add", "root:secret")
        try control("user", "grant-role", "root", "root")
        try control("auth", "enable")
        try control("--user=root:secret", "get", "/big/", "--prefix", "--sort-by=VALUE", "--order=DESCEND", "--limit=2")

        let range = try Self.awaitLine("request stats", in: server.log) {
            $0["response type"] as? String == "/etcdserverpb.KV/Range"
        }
        #expect(
            range["request content"] as? String
                == #"key:"/big/" range_end:"/big0" limit:2 sort_order:DESCEND sort_target:VALUE"#)
        #expect(range["level"] as? String == "warn" && range["user"] as? String == "root")
        #expect((range["remote"] as? String)?.hasPrefix("127.0.0.1:") == true)
        #expect(range["response count"] as? Int == 3 && range["response size"] as? Int ?? 0 > 240_000)
        let read = try Self.awaitLine("apply request took too long", in: server.log) {
            $0["prefix"] as? String == "read-only range "
        }
        #expect((read["response"] as? String)?.hasPrefix("range_response_count:2 size:240") == true)
        let put = try Self.awaitLine("request stats", in: server.log) {
            $0["request content"] as? String == #"key:"/big/1" value_size:120000"#
        }
        let v2 = try Self.awaitLine("request stats", in: server.log) {
            $0["response type"] as? String == "PUT /v2/keys"
        }
        for (line, isWrite) in [(range, false), (put, true), (v2, true)] {
            let stages = try ["queue", "consensus", "fsync", "apply", "send"].map { try Self.seconds(line[$0]) }
            #expect(try abs(stages.reduce(0, +) - Self.seconds(line["time spent"])) < 1e-6, "\(line)")
            #expect((stages[2] > 0) == isWrite && stages[3] > 0, "\(line)")
        }
        try server.stop()
        #expect(!server.log.contains("secret") && !server.log.contains("c2VjcmV0"))
        #expect(
            server.log.contains("...(100001 bytes)")
                && server.log.split(separator: "\n").allSatisfy { $0.utf8.count < 2000 })
    }

    @Test(
        "A slow gRPC read is logged once its response is sent",
        .enabled(if: Program.isInstalled("etcdctl"), "needs etcdctl"))
    func slowGRPCReadIsLogged() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--logger=zap", "--warning-unary-request-duration=1ns"])
        for number in 1...3 {
            _ = try V3JSONClient(port: server.port).put("/big/\(number)", String(repeating: "x", count: 500_000))
        }
        let arguments = [
            "--endpoints=127.0.0.1:\(server.port)", "--command-timeout=60s", "--dial-timeout=60s", "get", "/big/",
            "--prefix",
        ]
        #expect(try Run("etcdctl", arguments, environment: ["ETCDCTL_API": "3"]).succeeded)
        let line = try Self.awaitLine("request stats", in: server.log) { $0["response count"] as? Int == 3 }
        #expect(try line["response size"] as? Int ?? 0 > 1_500_000 && Self.seconds(line["send"]) > 0)
    }

    @Test("A write that fails without a quorum is logged, and a follower logs a slow apply")
    func abandonedWriteAndFollowerApplyAreLogged() throws {
        let flags = ["--logger=zap", "--warning-apply-duration=1ns", "--warning-unary-request-duration=1ns"]
        let cluster = try LocalCluster(["a", "b"], in: TestDirectory(), flags: flags)
        try cluster.start()
        let a = cluster.members[0]
        let b = cluster.members[1]
        #expect(try eventually { try V3JSONClient(port: a.port).put("/k", "v") != nil })
        _ = try Self.awaitLine("apply request took too long", in: b.log) {
            ($0["request"] as? String)?.hasSuffix("op:Put") == true
        }
        b.kill()
        _ = try? V3JSONClient(port: a.port, timeoutSeconds: 3).put("/lost", "v")
        let line = try Self.awaitLine("request stats", in: a.log) {
            $0["request content"] as? String == #"key:"/lost" value_size:1"#
        }
        #expect(line["error"] is String)
    }

    @Test("A full log file is rotated and compressed, and the oldest rotated file is removed")
    func logIsRotated() throws {
        let testDir = try TestDirectory()
        try FileManager.default.createDirectory(atPath: testDir("logs"), withIntermediateDirectories: true)
        let path = testDir("logs/etcd.log")
        let old = String(repeating: "x", count: (1 << 20) - 1) + "\n"
        try Files.write(Array(old.utf8), to: path)
        for name in ["etcd-2001-01-01T00-00-00.000.log", "etcd-other.log"] {
            try Files.write([1], to: testDir("logs/" + name))
        }
        let server = try Server(
            testDir("data"),
            flags: [
                "--log-outputs=stderr," + path, "--enable-log-rotation",
                #"--log-rotation-config-json={"maxsize":1,"maxbackups":1,"compress":true}"#,
            ])
        #expect(eventually { Self.text(path) == server.log })
        func rotated() -> [String] { Files.names(testDir("logs")).filter { $0.hasPrefix("etcd-2") } }
        #expect(
            eventually {
                rotated().count == 1 && rotated()[0].hasSuffix(".log.gz") && !rotated()[0].hasPrefix("etcd-2001")
            })
        #expect(try Run("gzip", ["-dc", testDir("logs/" + (rotated().first ?? ""))]).text == old)
        #expect(Files.exists(testDir("logs/etcd-other.log")))
    }

    @Test("A named pipe without a reader and a full device among the outputs do not stall the member")
    func blockedOutputsDoNotStall() throws {
        let testDir = try TestDirectory()
        #expect(mkfifo(testDir("pipe"), 0o600) == 0)
        let server = try Server(
            testDir("data"),
            flags: ["--log-outputs=\(testDir("pipe")),/dev/full,stderr", "--warning-unary-request-duration=1ns"])
        let client = V3JSONClient(port: server.port)
        // Together the lines exceed the 64 KiB of a pipe.
        for _ in 1...80 { #expect(try client.put(String(repeating: "\u{1}", count: 256), "v") != nil) }
        #expect(try server.stop() == .signal(SIGTERM))
        #expect(server.log.utf8.count > 64 << 10)
    }
}
