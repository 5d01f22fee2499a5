import Testing

/// Protobuf enums are open: a client can send any 32-bit number for one.
@Suite("v3 requests with values out of range")
struct OutOfRangeTests {
    private let server: APIServer

    init() throws { server = try APIServer() }

    private func post(_ path: String, _ body: String) throws -> String {
        try server.send("POST", "/v3/" + path, form: body)
    }

    @Test(arguments: [-1, -4, 5, Int32.min, Int32.max])
    func compareWithUnknownTargetOrResultIsRejected(number: Int32) throws {
        for field in ["target", "result"] {
            let response = try post("kv/txn", #"{"compare":[{"key":"YQ==","\#(field)":\#(number),"version":1}]}"#)
            #expect(response.status >= 400 && response.body.contains(#""error""#), "\(response)")
        }
    }

    @Test(arguments: [1 << 32, 42_949_672_962, Int64.max, Int64.min])
    func enumNumberBeyond32BitsIsRejected(number: Int64) throws {
        let requests = [
            ("kv/range", #"{"key":"YQ==","sort_order":\#(number)}"#),
            ("kv/range", #"{"key":"YQ==","unknown":1,"sort_target":\#(number)}"#),
            ("kv/txn", #"{"success":[{"request_txn":{"compare":[{"key":"YQ==","result":\#(number)}]}}]}"#),
            ("watch", #"{"create_request":{"key":"YQ==","filters":[0,\#(number),\#(number)]}}"#),
        ]
        for (path, body) in requests {
            let response = try post(path, body)
            #expect(response.contains("expected a number within range"), "\(path): \(response)")
        }
    }

    @Test(arguments: [-1, 3, 256, Int32.min])
    func unknownPermissionTypeGrantsNothing(number: Int32) throws {
        #expect(try post("auth/role/add", #"{"name":"r"}"#).status == 200)
        #expect(try post("auth/role/grant", #"{"name":"r","perm":{"permType":\#(number),"key":"YQ=="}}"#).status == 400)
        #expect(try !post("auth/role/get", #"{"role":"r"}"#).body.contains("perm"))
    }

    @Test(arguments: [-1, 3])
    func unknownAlarmActionLeavesTheAlarmRaised(number: Int32) throws {
        #expect(try post("maintenance/alarm", #"{"action":"ACTIVATE","alarm":"NOSPACE"}"#).status == 200)
        _ = try post("maintenance/alarm", #"{"action":\#(number),"alarm":"NOSPACE"}"#)
        #expect(try post("maintenance/alarm", "{}").body.contains("NOSPACE"))
    }

    @Test
    func proclaimWithoutKeyWritesNothing() throws {
        let response = try post("election/proclaim", #"{"leader":{"name":"YQ=="},"value":"dg=="}"#)
        #expect(response.body.contains("etcdserver: key is not provided"), "\(response)")
        #expect(try post("kv/range", #"{"key":"YQ=="}"#).body.contains(#""revision":"1""#))
    }
}
