import Foundation
import TestSupport
import Testing

/// Resource limits and request handling on the client port of a real member.
@Suite("Client port", .blocking)
struct ClientPortTests {
    @Test("A client that requests a large value 2,000 times without reading uses little memory")
    func unreadPipelinedResponsesUseBoundedMemory() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let client = server.client()
        #expect(try client.put("/large", String(repeating: "x", count: 1_000_000)).isSuccess)
        let before = try server.child.bytes(of: .resident)
        let greedy = try RawClient(port: Int(server.port), seconds: 3)
        greedy.send(String(repeating: "GET /v2/keys/large HTTP/1.1\r\nHost: x\r\n\r\n", count: 2000))
        for number in 1...30 {
            #expect(try client.put("/meanwhile/\(number)", "1").isSuccess)
            usleep(100_000)
        }
        #expect(try server.child.bytes(of: .resident) - before < 64 << 20)
        #expect(try server.stop() == .signal(SIGTERM))
    }

    @Test("Forty unread large range responses are not all buffered, and do not delay small responses")
    func unreadRangeResponsesUseBoundedMemory() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--memory-budget", "\(512 << 20)"])
        let client = V3JSONClient(port: server.port)
        let value = String(repeating: "x", count: 500_000)
        for number in 10..<60 { #expect(try client.put("l\(number)", value) != nil) }
        let before = try server.child.bytes(of: .resident)
        var greedy = try (0..<40).map { _ in try RawClient(port: Int(server.port), seconds: 3) }
        for one in greedy { one.send(LargeRangeCall.bytes) }
        var maxGrowth = 0
        for number in 1...30 {
            #expect(try client.put("meanwhile\(number)", "1") != nil)
            #expect(try client.range("meanwhile").states.count == number)
            maxGrowth = max(maxGrowth, try server.child.bytes(of: .resident) - before)
            usleep(50_000)
        }
        #expect(maxGrowth < 450 << 20, "\(maxGrowth) bytes")
        greedy = []
        #expect(try client.range("l").states.count == 50)
        #expect(try server.stop() == .signal(SIGTERM))
    }

    @Test("A member that is not ready responds to probes, and does not apply abandoned requests later")
    func abandonedRequestsBeforeReadyAreNotApplied() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        let a = try cluster["a"]
        try a.spawn()
        #expect(eventually { (try? a.client(timeoutSeconds: 2).request("GET", "/version").status) == 200 })
        for number in 1...100 {
            let client = try RawClient(port: Int(a.port))
            let form = "value=1&prevExist=false&ttl=60"
            client.send(
                "PUT /v2/keys/lock\(number) HTTP/1.1\r\nHost: x\r\nContent-Type: application/x-www-form-urlencoded\r\n"
                    + "Content-Length: \(form.utf8.count)\r\n\r\n\(form)")
            client.hangUp()
        }
        let health = try a.client(timeoutSeconds: 5).request("GET", "/health")
        #expect(health.status == 503 && (health.text.contains("RAFT NO LEADER") || health.text.contains("NOT READY")))
        for path in ["/livez", "/health?serializable=true"] {
            #expect(try a.client().request("GET", path).status == 200, "\(path)")
        }
        #expect(try a.client(timeoutSeconds: 5).request("GET", "/metrics").text.contains("etcd_server_has_leader 0"))
        #expect(try a.client(timeoutSeconds: 20).put("/early", "1").text.contains("\"errorCode\":300"))

        // A gRPC client gets no response yet, so that it tries another member.
        let other = try RawClient(port: Int(a.port), seconds: 1)
        other.send(Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + [0, 0, 0, 4, 0, 0, 0, 0, 0])
        #expect(throws: RawClient.RawClientError.self) { try other.fill() }

        // Two of three members are a quorum for both APIs.
        try cluster["b"].spawn()
        for name in ["a", "b"] { try cluster[name].awaitReady() }
        #expect(try other.receive(4)[3] == 4, "the server's first frame must be SETTINGS")
        #expect(try V3JSONClient(port: a.port).put("first", "1") != nil)
        try cluster["c"].start()
        #expect(try a.client().put("/first", "1").isSuccess)
        let watcher = a.client()
        _ = try watcher.watch("/", "recursive=true&waitIndex=1")
        #expect(try watcher.nextEvent()?.node?.key == "/first")
    }

    @Test("The log level can be changed at run time, and an unknown level is rejected")
    func logLevelChangesAtRuntime() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let client = server.client()
        #expect(
            try client.request("PUT", "/config/local/log", json: "{\"Level\":\"BAD\"}").text
                == "{\"message\":\"Invalid log level BAD\"}")
        #expect(try client.request("PUT", "/config/local/log", json: "{\"Level\":\"DEBUG\"}").status == 204)
        #expect(eventually { server.log.contains("globalLogLevel set to \"DEBUG\"") })
        #expect(try client.request("PUT", "/config/local/log", json: "{\"Level\":\"ERROR\"}").status == 204)
        #expect(try server.stop() == .signal(SIGTERM))
        #expect(!server.log.contains("shutting down"))
    }

    @Test("A deeply nested key, whose cost would be quadratic, is rejected before it uses memory")
    func deeplyNestedKeyIsRejectedEarly() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let client = server.client()
        let before = try server.child.bytes(of: .resident)
        let response = try client.put(String(repeating: "/a", count: 20_000), "1")
        #expect(response.status == 400 && response.text.contains("deeper than 256 levels"))
        #expect(try client.get("/a").status == 404)
        #expect(try server.child.bytes(of: .resident) - before < 32 << 20)
    }

    @Test("0.0.0.0 accepts both IPv4 and IPv6 connections")
    func wildcardAddressAcceptsIPv4AndIPv6() throws {
        let testDir = try TestDirectory()
        let port = try Ports.free()
        let peerPort = try Ports.free()
        let child = try Child(
            Program.server,
            [
                "--data-dir", testDir("data"), "--listen-client-urls", "http://0.0.0.0:\(port)",
                "--advertise-client-urls",
                "http://[::1]:\(port)", "--listen-peer-urls", "http://0.0.0.0:\(peerPort)",
                "--initial-advertise-peer-urls",
                "http://127.0.0.1:\(peerPort)", "--initial-cluster", "default=http://127.0.0.1:\(peerPort)",
            ], output: testDir("log"))
        #expect(
            eventually(within: Server.startSeconds) {
                child.text.contains("ready to serve client requests") || child.termination != nil
            })
        #expect(try HTTPClient(port: port).put("/a", "1").isSuccess)
        guard (try? String(contentsOfFile: "/proc/net/if_inet6", encoding: .utf8))?.contains(" lo\n") == true else {
            try Test.cancel("needs IPv6")
        }
        let client = try RawClient(port: Int(port), isIPv6: true)
        client.send("GET /v2/keys/a HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(try client.receiveResponse().contains("\"value\":\"1\""))
    }
}

/// The opening bytes of a gRPC client that sets maximum flow-control windows and requests all keys with the prefix `l`.
private enum LargeRangeCall {
    static var bytes: [UInt8] {
        func field(_ name: String, _ value: String) -> [UInt8] {
            [0x40, UInt8(name.utf8.count)] + Array(name.utf8) + [UInt8(value.utf8.count)] + Array(value.utf8)
        }
        func frame(_ type: UInt8, _ flags: UInt8, stream: UInt8, _ payload: [UInt8]) -> [UInt8] {
            [0, 0, UInt8(payload.count), type, flags, 0, 0, 0, stream] + payload
        }
        let head = [0x83, 0x86] + field(":path", "/etcdserverpb.KV/Range") + field("content-type", "application/grpc")
        let request: [UInt8] = [10, 1, UInt8(ascii: "l"), 18, 1, UInt8(ascii: "m")]
        // SETTINGS sets the initial stream window, and WINDOW_UPDATE enlarges the connection window.
        return Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + frame(4, 0, stream: 0, [0, 4, 0x7f, 0xff, 0xff, 0xff])
            + frame(8, 0, stream: 0, [0x7f, 0xff, 0, 0]) + frame(1, 4, stream: 1, head)
            + frame(0, 1, stream: 1, [0, 0, 0, 0, 6] + request)
    }
}
