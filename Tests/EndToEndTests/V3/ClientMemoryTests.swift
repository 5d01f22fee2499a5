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
        let (client, value) = (V3JSONClient(port: server.port), String(repeating: "x", count: 500_000))
        let buffered = try (0..<16).prefix { try client.put("\($0)", value) != nil }.count
        #expect(mebibytes == 16 ? (2..<16).contains(buffered) : buffered == 16)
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
        #expect(response.text.contains(writes ? "was applied" : "raise --memory-budget"))
        #expect(try client.range("b").states.count == (writes ? 1 : 0))
    }
}
