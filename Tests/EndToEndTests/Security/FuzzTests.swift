import Foundation
import TestSupport
import Testing

/// Malformed input for the real binaries, which may accept or reject it but must never crash.
@Suite("Hostile input", .blocking)
struct FuzzTests {
    private static let seed = UInt64(ProcessInfo.processInfo.environment["ETCLITE_SEED"] ?? "") ?? 20_261_121

    /// Applies a few random mutations: bit flips, deletions, duplications and boundary values.
    private func mutate(_ bytes: [UInt8], _ generator: inout SeededGenerator) -> [UInt8] {
        var bytes = bytes
        let fragments = [
            "18446744073709551616", "-1", "9223372036854775807", "%00", "%", "%zz", "\r\n", "\r\n\r\n", "\0", "\u{ff}",
            "//",
            "/../",
            "?wait=true", "&ttl=", ":", "Content-Length: 99999999999999999999\r\n", "Transfer-Encoding: chunked\r\n",
            "ffffffffffffffff\r\n",
        ]
        for _ in 0...Int.random(in: 0...3, using: &generator) where !bytes.isEmpty {
            let offset = Int.random(in: 0..<bytes.count, using: &generator)
            switch Int.random(in: 0..<6, using: &generator) {
            case 0: bytes[offset] = .random(in: 0...255, using: &generator)
            case 1: bytes[offset] ^= 1 << UInt8.random(in: 0..<8, using: &generator)
            case 2: bytes.insert(contentsOf: Array((fragments.randomElement(using: &generator) ?? "").utf8), at: offset)
            case 3: bytes.removeSubrange(offset..<min(bytes.count, offset + Int.random(in: 1...20, using: &generator)))
            case 4: bytes.insert(contentsOf: bytes[offset..<min(bytes.count, offset + 40)], at: offset)
            default: bytes.removeLast(bytes.count - offset)
            }
        }
        return bytes
    }

    private let requests = [
        "GET /v2/keys/a?recursive=true&sorted=true HTTP/1.1\r\nHost: x\r\n\r\n",
        "PUT /v2/keys/a HTTP/1.1\r\nHost: x\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: 13\r\n\r\nvalue=1&ttl=5",
        "POST /v2/keys/q HTTP/1.1\r\nHost: x\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: 7\r\n\r\nvalue=x",
        "DELETE /v2/keys/a?dir=true&recursive=true&prevIndex=7 HTTP/1.1\r\nHost: x\r\n\r\n",
        "GET /v2/keys/a?wait=true&waitIndex=1&stream=true HTTP/1.1\r\nHost: x\r\n\r\n",
        "PUT /v2/keys/c HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\nContent-Type: application/x-www-form-urlencoded\r\n\r\n7\r\nvalue=y\r\n0\r\n\r\n",
        "PUT /v2/keys/a?prevExist=true&refresh=true&ttl=10 HTTP/1.0\r\n\r\n",
        "POST /v2/members HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: 36\r\n\r\n{\"peerURLs\":[\"http://10.0.0.1:2380\"]}",
        "GET /v2/stats/self HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
        "OPTIONS /v2/keys/%E2%82%AC/%2f HTTP/1.1\r\nHost: x\r\n\r\n",
        "GET /metrics HTTP/1.1\r\nHost: x\r\nAccept-Encoding: gzip\r\n\r\n",
        "HEAD /version HTTP/1.1\r\nHost: x\r\n\r\n",
    ]

    @Test("The server survives thousands of mutated requests on both ports and keeps serving valid ones")
    func serverSurvivesMutatedRequests() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--header-timeout", "1000", "--body-timeout", "1000"])
        let pid = server.child.pid
        var generator = SeededGenerator(seed: Self.seed)
        var responses = 0
        let count = Soak.count(2000, soak: 4000)
        for number in 0..<count {
            let request = mutate(Array(requests[number % requests.count].utf8), &generator)
            let socket = try Socket(connectingTo: number % 10 == 0 ? server.peerPort : server.port, timeoutSeconds: 5)
            // The server may close the connection before the whole request is sent.
            try? socket.send(request)
            if number % 4 == 0 {
                socket.finishSending()
                if let bytes = try? socket.receive(), bytes.starts(with: Array("HTTP/1.".utf8)) { responses += 1 }
            }
            if number % 200 == 0 {
                try #require(server.child.termination == nil, "request \(number): \(server.log.suffix(500))")
                #expect(try server.client().put("/alive", "\(number)").isSuccess)
            }
        }
        #expect(responses > count / 20, "only \(responses) responses: the mutated requests are dropped too early")
        #expect(try server.client().get("/alive").decodeBody().node?.value == "\(count - 200)")
        #expect(server.child.termination == nil && server.child.pid == pid)
        #expect(try server.stop() == .signal(SIGTERM))
        let check = try Program.etcliteutl("check", server.directory)
        #expect(check.succeeded, "\(check.text)")
    }

    @Test("The server either rejects a mutated configuration file or runs with it")
    func mutatedConfigurationFileNeverCrashesServer() throws {
        let testDir = try TestDirectory()
        let port = try Ports.free()
        // Occupy the port, so that a file that is still valid makes the server exit.
        let occupied = try Socket(listeningOn: port)
        defer { occupied.close() }
        let good = """
            name: 'one'
            data-dir: \(testDir("data"))
            listen-client-urls: http://127.0.0.1:\(port)
            advertise-client-urls: http://127.0.0.1:\(port)
            listen-peer-urls: http://127.0.0.1:\(port)
            initial-advertise-peer-urls: http://127.0.0.1:\(port)
            initial-cluster: one=http://127.0.0.1:\(port)
            snapshot-count: 1000
            heartbeat-interval: 100
            election-timeout: 1000
            enable-v2: true
            cors: 'http://a.example,http://b.example'
            client-transport-security:
              cert-file: ''
              client-cert-auth: false
            """
        var generator = SeededGenerator(seed: Self.seed)
        let fragments = [
            "&a ", "*a", "{", "[", "!!binary ", "? ", "|\n", "\t", "---\n", "- ", "'", "\"", "99999999999999999999",
            "<<: *a\n",
            "\u{feff}",
        ]
        try FileManager.default.createDirectory(atPath: testDir("cwd"), withIntermediateDirectories: true)
        for number in 0..<Soak.count(30, soak: 150) {
            var text = mutate(Array(good.utf8), &generator)
            if number % 2 == 0 {
                let fragment = Array((fragments.randomElement(using: &generator) ?? "").utf8)
                text.insert(contentsOf: fragment, at: Int.random(in: 0...text.count, using: &generator))
            }
            try Files.write(text, to: testDir("config.yml"))
            // Use a scratch working directory, because a mutated file may create its data directory there.
            let child = try Child(
                "env", ["-C", testDir("cwd"), Program.server, "--config-file", testDir("config.yml")],
                output: testDir("output"))
            let termination = child.wait(seconds: 1)
            #expect(
                [nil, .exit(0), .exit(1), .exit(2)].contains(termination),
                "\(String(describing: termination)): \(child.text.suffix(400))\nfor\n\(String(decoding: text, as: UTF8.self))"
            )
            if termination == .exit(1) { #expect(!child.text.isEmpty) }
            child.kill()
        }
    }

    @Test("A mutated backup is either restored exactly or rejected with the name of the file")
    func mutatedBackupIsRestoredExactlyOrRejected() throws {
        let testDir = try TestDirectory()
        let (directory, _) = try Sample.short().copy(to: testDir("data"))
        #expect(try Program.etcliteutl("backup", directory, testDir("good")).succeeded)
        let good = try Files.read(testDir("good"))
        let hash = try hash(
            Program.etcliteutl("restore", testDir("good"), "--data-dir", testDir("sound"), "--json").text)
        try #require(hash?.count == 32)
        var generator = SeededGenerator(seed: Self.seed)
        for number in 0..<Soak.count(20, soak: 80) {
            var bytes = good
            for _ in 0...(number % 3) {
                // Half of the mutations hit the first page, which holds the header and the schema.
                let offset = Int.random(in: 0..<(number % 2 == 0 ? 4096 : bytes.count), using: &generator)
                bytes[offset] = .random(in: 0...255, using: &generator)
            }
            if number % 10 == 9 { bytes.removeLast(Int.random(in: 1..<bytes.count, using: &generator)) }
            try Files.write(bytes, to: testDir("bad"))
            let run = try Program.etcliteutl("restore", testDir("bad"), "--data-dir", testDir("new"), "--json")
            if run.succeeded {
                #expect(hash == self.hash(run.text))
            } else {
                #expect(run.termination == .exit(1) || run.termination == .exit(2), "\(run.termination): \(run.text)")
                #expect(run.text.contains(testDir("bad")), "\(run.text)")
                #expect(!Files.exists(testDir("new")))
            }
            Files.remove(testDir("new"))
        }
    }

    private func hash(_ json: String) -> String? {
        ((try? JSONSerialization.jsonObject(with: Data(json.utf8))) as? [String: Any])?["stateHash"] as? String
    }
}
