import Foundation
import TestSupport
import Testing

@Suite("Memory use caused by clients", .blocking)
struct ClientMemoryTests {
    @Test(arguments: [16, 512])
    func writeBuffersFollowTheBudget(mebibytes: Int) throws {
        let testDir = try TestDirectory()
        let server = try Server(
            testDir("data"), flags: ["--memory-budget", "\(mebibytes << 20)"],
            environment: ["ETCLITE_FAILPOINT": "tree.write.begin:600000ms"])
        defer { server.kill() }
        let client = V3JSONClient(port: server.port)
        let value = String(repeating: "x", count: 500_000)
        let buffered = try (0..<16).prefix { try client.put("\($0)", value) != nil }.count
        #expect(mebibytes == 16 ? (2..<16).contains(buffered) : buffered == 16)
    }

    @Test(arguments: ["prevValue=x", "prevIndex=99999"])
    func failedV2ComparesDoNotEachHoldTheStoredValue(condition: String) throws {
        try Program.skipUnlessMemoryIsMeasurable()
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--memory-budget", "\(64 << 20)"])
        try #require(
            try server.client(timeoutSeconds: 120).putWithoutEcho("/k", String(repeating: "x", count: 4 << 20))
                .isSuccess)
        try server.stop()
        try server.restart()
        let before = try server.child.bytes(of: .peak)
        // The requests arrive together, and their clients leave.
        server.child.send(SIGSTOP)
        for _ in 0..<100 {
            try RawClient(port: Int(server.port), seconds: 60).send(
                "DELETE /v2/keys/k?\(condition) HTTP/1.1\r\nHost: a\r\n\r\n")
        }
        server.child.send(SIGCONT)
        try #require(eventually(within: 120) { (try? server.client().put("/after", "x").isSuccess) == true })
        #expect(try server.child.bytes(of: .peak) - before < 128 << 20)
    }

    @Test func nestingAllowsMoreDeletesThanOneList() throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"))
        defer { server.kill() }
        func isAccepted(deletes count: Int, ofRanges: Bool) throws -> Bool {
            let deletes = (0..<count).map { ["key": "\($0)/", "range_end": ofRanges ? "\($0)0" : ""] }
                .map { ["request_delete_range": $0.mapValues(V3JSONClient.base64)] }
            let inner = stride(from: 0, to: count, by: 64).map {
                ["request_txn": ["success": Array(deletes[$0...].prefix(64))]]
            }
            return try V3JSONClient(port: server.port).call("kv/txn", ["success": inner]) != nil
        }
        #expect(try isAccepted(deletes: 257, ofRanges: true))
        #expect(try isAccepted(deletes: 257, ofRanges: false))
    }

    @Test(arguments: [false, true])
    func transactionWithHugeResponseIsRejected(writes: Bool) throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--memory-budget", "\(128 << 20)"])
        let client = V3JSONClient(port: server.port)
        #expect(try client.put("a", String(repeating: "x", count: 1_000_000)) != nil)
        let ranges = Array(repeating: #"{"request_range":{"key":"YQ=="}}"#, count: 16).joined(separator: ",")
        let inner = Array(repeating: #"{"request_txn":{"success":[\#(ranges)]}}"#, count: 8)
        let operations = (inner + (writes ? [#"{"request_put":{"key":"Yg=="}}"#] : [])).joined(separator: ",")
        let response = try server.client(timeoutSeconds: 120).request(
            "POST", "/v3/kv/txn", json: #"{"success":[\#(operations)]}"#)
        try #require(response.status == 429)
        #expect(response.text.contains("raise --memory-budget") && response.text.contains("not applied") == writes)
        #expect(try client.range("b").states.isEmpty)
        let afterDelete = Array(repeating: ranges, count: 7).joined(separator: ",")
        let json = #"{"success":[{"request_delete_range":{"key":"YQ=="}},\#(afterDelete)]}"#
        #expect(try server.client().request("POST", "/v3/kv/txn", json: json).status == 200)
    }

    @Test(arguments: ["v2", "v3"])
    func concurrentDeletesBeyondTheBudgetAllReturnTheirValues(api: String) throws {
        let testDir = try TestDirectory()
        let server = try Server(testDir("data"), flags: ["--memory-budget", "\(16 << 20)"])
        defer { server.kill() }
        let value = String(repeating: "x", count: api == "v2" ? 900_000 : 200_000)
        let keys = (10..<40).map { "job\($0)" }
        for key in keys {
            let isStored =
                api == "v2"
                ? try server.client().putWithoutEcho("/" + key, value).isSuccess
                : try GRPCWriter(port: server.port).put(key, Data(value.utf8)) != nil
            try #require(isStored)
        }
        let requests = ConcurrentRequests()
        for key in keys {
            requests.start(key, server.port) { client in
                if api == "v2" { return try client.request("DELETE", "/v2/keys/" + key) }
                let json = #"{"key":"\#(V3JSONClient.base64(key))","prev_kv":true}"#
                return try client.request("POST", "/v3/kv/deleterange", json: json)
            }
        }
        for (key, response) in try requests.awaitResponses(within: 120) {
            #expect(response.status == 200 && response.text.utf8.count > value.utf8.count, "\(key): \(response.status)")
        }
    }
}
