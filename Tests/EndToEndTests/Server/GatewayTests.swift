import Foundation
import Testing

/// `etclite gateway start`, the TCP proxy.
@Suite("The gateway", .blocking)
struct GatewayTests {
    private func gateway(_ ports: [UInt16], in testDir: TestDirectory, flags: [String] = []) throws -> (
        child: Child, port: UInt16
    ) {
        let port = try Ports.free()
        let endpoints = ports.map { "http://127.0.0.1:\($0)" }.joined(separator: ",")
        let child = try Child(
            Program.server,
            ["gateway", "start", "--endpoints", endpoints, "--listen-addr", "127.0.0.1:\(port)"] + flags,
            output: testDir("gateway.log"))
        guard eventually(within: 20, { child.text.contains("ready to proxy client requests") }) else {
            throw Failure(child.text)
        }
        return (child, port)
    }

    @Test("Requests, watches and large responses are forwarded round-robin, skipping dead endpoints")
    func gatewayForwardsRoundRobinAndSkipsDeadEndpoints() throws {
        let testDir = try TestDirectory()
        let cluster = try LocalCluster(["a", "b", "c"], in: testDir)
        try cluster.start()
        let (child, port) = try gateway(cluster.ports, in: testDir, flags: ["--retry-delay", "300ms"])
        let value = String(repeating: "v", count: 2 << 20)
        #expect(try HTTPClient(port: port).put("/long", value).isSuccess)
        let watcher = HTTPClient(port: port)
        #expect(try watcher.watch("/w", "stream=true").status == 200)
        for number in 0..<5 {
            #expect(try HTTPClient(port: port).put("/w", "\(number)").isSuccess)
            #expect(try watcher.nextEvent()?.node?.value == "\(number)")
        }
        #expect(try HTTPClient(port: port).get("/long", "quorum=true").decodeBody().node?.value == value)
        // Each new connection goes to the next endpoint.
        func names() throws -> Set<String> {
            try Set(
                (0..<6).map { _ in
                    let text = try HTTPClient(port: port).request("GET", "/v2/stats/self").text
                    return text.firstMatch(of: /"name":"(\w+)"/).map { String($0.1) } ?? text
                })
        }
        #expect(try names() == ["a", "b", "c"])
        let lost = try cluster["b"]
        lost.kill()
        #expect(try names() == ["a", "c"])
        // A separate thread writes the log, so lines may appear after their events.
        let address = "127.0.0.1:\(lost.port)"
        let deactivated = "deactivated endpoint [\(address)] due to dial tcp \(address): connect: connection refused"
        #expect(eventually { child.text.contains(deactivated) })
        try lost.start()
        #expect(try eventually(within: 20) { try names().count == 3 })
        #expect(eventually { child.text.contains("activated \(address)") })
        child.send(SIGTERM)
        #expect(child.wait(seconds: 20) == .signal(SIGTERM))
    }

    @Test func gatewayDoesNotStartWithItselfAsEndpoint() throws {
        let port = try Ports.free()
        let testDir = try TestDirectory()
        let arguments = [
            "gateway", "start", "--endpoints", "127.0.0.1:1,localhost:\(port)", "--listen-addr", "127.0.0.1:\(port)",
        ]
        let child = try Child(Program.server, arguments, output: testDir("log"))
        #expect(
            child.wait(seconds: 20) == .exit(1) && child.text.contains("the gateway's own address"), "\(child.text)")
    }

    @Test("The gateway applies backpressure for clients that do not read, and supports half-closed connections")
    func gatewayAppliesBackpressureAndSupportsHalfClose() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        let value = String(repeating: "v", count: 1 << 20)
        for number in 0..<20 { #expect(try server.client().putWithoutEcho("/l/\(number)", value).isSuccess) }
        let (child, port) = try gateway([server.port], in: testDir)
        let clients = try (0..<20).map { _ in
            try Socket.sendWithoutReading(port, RawRequest.get("/v2/keys/l?recursive=true"))
        }
        usleep(1_000_000)
        // The 20 responses are 20 MiB each.
        #expect(try child.bytes(of: .resident) < 100 << 20)
        for client in clients { client.reset() }
        let halfClosed = try Socket(connectingTo: port)
        try halfClosed.send(Array(RawRequest.get("/v2/keys/l/7").utf8))
        halfClosed.finishSending()
        var count = 0
        while case let bytes = try halfClosed.receive(), !bytes.isEmpty { count += bytes.count }
        #expect(count > 1 << 20)
        #expect(eventually { Files.names("/proc/\(child.pid)/fd").count < 30 })
    }

    @Test("Start-up errors state their cause")
    func startupErrorsStateTheCause() throws {
        let port = try Ports.free()
        let held = try Socket(listeningOn: port)
        defer { held.close() }
        let run = try Run(Program.server, ["gateway", "start", "--listen-addr", "127.0.0.1:\(port)"])
        #expect(
            run.termination == .exit(1)
                && run.text.contains("listen tcp 127.0.0.1:\(port): bind: address already in use"),
            "\(run.text)")
        #expect(
            try Run(Program.server, ["gateway", "start", "--endpoints", "a"]).text.hasSuffix(
                "error parsing endpoint \"a\". For the flags and their meaning, run: etclite gateway start --help\n"))
    }
}
