import Foundation
import TestSupport
import Testing

@Suite("Memory that clients cause", .blocking)
struct ClientMemoryTests {
    @Test(arguments: [false, true])
    func transactionWithHugeResponseIsRefused(writes: Bool) throws {
        let place = try Workplace()
        let server = try Server(place("data"))
        let client = RevisionClient(port: server.port)
        #expect(try client.put("a", String(repeating: "x", count: 1_000_000)) != nil)
        let ranges = Array(repeating: #"{"request_range":{"key":"YQ=="}}"#, count: 16).joined(separator: ",")
        let inner = Array(repeating: #"{"request_txn":{"success":[\#(ranges)]}}"#, count: 8)
        let operations = (inner + (writes ? [#"{"request_put":{"key":"Yg=="}}"#] : [])).joined(separator: ",")
        let answer = try server.client(timeoutSeconds: 120).request("POST", "/v3/kv/txn", json: #"{"success":[\#(operations)]}"#)
        try #require(answer.status == 429)
        #expect(answer.text.contains(writes ? "was applied" : "too many requests"))
        #expect(try client.range("b").states.count == (writes ? 1 : 0))
    }
}
