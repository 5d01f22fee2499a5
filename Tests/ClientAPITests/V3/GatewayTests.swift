import EtcdProto
import Foundation
import Testing

@testable import ClientAPI
@testable import V3API

/// Tests the v3 JSON gateway over HTTP. The conformance suite records etcd's responses to the same cases.
@Suite("v3 JSON gateway")
struct GatewayTests {
    private func post(_ server: APIServer, _ path: String, _ body: String) throws -> String {
        try server.send("POST", path, form: body)
    }

    private func base64(_ plain: String) -> String { Data(plain.utf8).base64EncodedString() }

    @Test("A put can be read under /v3, /v3beta and /v3alpha")
    func putIsReadableUnderAllPathPrefixes() throws {
        let server = try APIServer()
        let put = try post(server, "/v3/kv/put", #"{"key":"\#(base64("/a"))","value":"\#(base64("1"))"}"#)
        #expect(put.status == 200 && put.body.contains(#""revision":"2""#), "\(put)")
        for name in ["v3", "v3beta", "v3alpha"] {
            let found = try post(server, "/\(name)/kv/range", #"{"key":"\#(base64("/a"))"}"#)
            #expect(found.body.contains(#""mod_revision":"2""#) && found.body.contains(#""count":"1""#), "\(found)")
        }
        // Default values are omitted.
        #expect(try !post(server, "/v3/kv/range", #"{"key":"\#(base64("/b"))"}"#).body.contains("count"))
    }

    @Test("Errors have etcd's message and code, and the HTTP status of etcd 3.5")
    func errorsMatchEtcdMessageCodeAndStatus() throws {
        let server = try APIServer()
        for (path, body, status, code, message) in [
            ("/v3/kv/range", "{}", 400, 3, "etcdserver: key is not provided"),
            (
                "/v3/kv/range", #"{"key":"YQ==","revision":9}"#, 400, 11,
                "etcdserver: mvcc: required revision is a future revision"
            ),
            ("/v3/lease/revoke", #"{"ID":7}"#, 404, 5, "etcdserver: requested lease not found"),
            ("/v3/lease/grant", #"{"TTL":9000000001}"#, 400, 11, "etcdserver: too large lease TTL"),
            ("/v3/cluster/member/remove", #"{"ID":7}"#, 404, 5, "etcdserver: member not found"),
            ("/v3/cluster/member/update", #"{"ID":7}"#, 404, 5, "etcdserver: member not found"),
            (
                "/v3/maintenance/alarm", #"{"action":"ACTIVATE","alarm":"NOSPACE","memberID":7}"#, 404, 5,
                "etcdserver: member not found"
            ),
            ("/v3/lock/lock", #"{"name":"YQ==","lease":7}"#, 500, 2, "etcdserver: requested lease not found"),
        ] {
            let response = try post(server, path, body)
            #expect(response.status == status, "\(response)")
            #expect(response.body == #"{"error":"\#(message)","code":\#(code),"message":"\#(message)"}"#)
        }
        #expect(try post(server, "/v3/kv/range", "nonsense").status == 400)
        #expect(try post(server, "/v3/nothing", "{}").status == 404)
        #expect(try server.send("GET", "/v3/kv/range").status == 405)
    }

    @Test("Errors have the field order of etcd 3.4 if that version is reported")
    func errorFieldsFollowReportedVersion() throws {
        var configuration = ClientAPIConfiguration()
        configuration.v3.serverVersion = "3.4.23"
        #expect(try post(APIServer(configuration), "/v3/kv/range", "{}").body.hasSuffix(#"provided","code":3}"#))
    }

    @Test("Calls that end in any way make room for the next one under the limit")
    func endedCallsReleaseTheirSlot() throws {
        var configuration = ClientAPIConfiguration()
        configuration.v3.maxJSONCalls = 1
        let server = try APIServer(configuration)
        for (path, body, status) in [
            ("kv/range", "{}", 400), ("kv/range", "nonsense", 400), ("watch", "nonsense", 400),
            ("kv/put", #"{"key":"YQ=="}"#, 200),
            ("kv/range", #"{"key":"YQ=="}"#, 200),
        ] {
            #expect(try post(server, "/v3/" + path, body).status == status)
        }
    }

    @Test("A transaction may put a key into an open-ended deleted range, but not into a bounded one")
    func txnMayPutIntoOpenEndedDeleteOnly() throws {
        let server = try APIServer()
        func txn(deletingTo end: String) throws -> String {
            let delete = #"{"request_delete_range":{"key":"\#(base64("a"))","range_end":"\#(end)"}}"#
            return try post(
                server, "/v3/kv/txn",
                #"{"success":[\#(delete),{"request_put":{"key":"\#(base64("b"))","value":"\#(base64("new"))"}}]}"#
            ).body
        }
        for key in ["a", "b", "c"] {
            #expect(
                try post(server, "/v3/kv/put", #"{"key":"\#(base64(key))","value":"\#(base64("old"))"}"#).status == 200)
        }
        #expect(try txn(deletingTo: base64("c")).contains("etcdserver: duplicate key given in txn request"))
        #expect(try txn(deletingTo: base64("\0")).contains(#""deleted":"3""#))
        let remaining = try post(server, "/v3/kv/range", #"{"key":"\#(base64("\0"))","range_end":"\#(base64("\0"))"}"#)
            .body
        #expect(
            remaining.contains(#""count":"1""#) && remaining.contains(#""value":"\#(base64("new"))""#)
                && remaining.contains(#""version":"1""#), "\(remaining)")
    }

    @Test("Several requests in one body get one response line each, in order")
    func streamedRequestsGetResponsesInOrder() throws {
        let server = try APIServer()
        for lease in 7...8 {
            #expect(try post(server, "/v3/lease/grant", #"{"ID":\#(lease),"TTL":\#(lease)00}"#).status == 200)
        }
        let client = try server.client()
        client.send(APIServer.request("POST", "/v3/lease/keepalive", form: #"{"ID":7}{"ID":"9"} {"ID":8}"#))
        let response = try client.receive(through: "\r\n0\r\n\r\n")
        let found = response.matches(of: /"ID":"(\d)"(,"TTL":"(\d+)")?/).map {
            "\($0.output.1) \($0.output.3 ?? "none")"
        }
        #expect(found == ["7 700", "9 none", "8 800"], "\(response)")
    }

    @Test("Base64 may contain line breaks, as many encoders write it")
    func base64MayContainLineBreaks() throws {
        let server = try APIServer()
        let value = String(repeating: "value ", count: 30)
        for (number, end) in [#"\n"#, #"\r\n"#].enumerated() {
            let options: Data.Base64EncodingOptions = [.lineLength76Characters, .endLineWithLineFeed]
            let broken = Data(value.utf8).base64EncodedString(options: options).replacing("\n", with: end) + end
            let key = base64("/\(number)")
            #expect(try post(server, "/v3/kv/put", #"{"key":"\#(key)\#(end)","value":"\#(broken)"}"#).status == 200)
            #expect(try post(server, "/v3/kv/range", #"{"key":"\#(key)"}"#).body.contains(base64(value)))
        }
        #expect(try post(server, "/v3/kv/put", #"{"key":"a\tb"}"#).status == 400)
    }

    @Test(
        "An unencoded key or invalid JSON is rejected instead of being read as another key",
        arguments: [
            (#"{"key":"foo","value":"bar"}"#, "illegal base64 data at input byte 0"),
            (#"{"key":"Zm9v","value":"hello"}"#, "illegal base64 data at input byte 4"),
            (#"{"key":"a-_b"}"#, "illegal base64 data at input byte 1"),
            ("x", "invalid character 'x' looking for beginning of value"),
            (#"{"key":"Zm9v""#, "unexpected end of JSON input"),
            (#"{"key":5}"#, "json: expected a string; keys and values are base64"),
            (#"{"key":"Zm!v"}"#, "illegal base64 data at input byte 2"),
            (#"{"key":"Zm9v","lease":1e400}"#, "json: expected a number within range"),
            (#"{"key":"Zm\/v","prev_kv":3}"#, "json: expected true or false"),
            ("[]", "json: the request must be an object"),
        ])
    func invalidBase64OrJSONIsRejected(body: String, reason: String) throws {
        let server = try APIServer()
        #expect(
            try post(server, "/v3/kv/put", #"{"key":"Zm9v","new":{"value":"a","x":["}"]},"value":"Zm8="}"#).status
                == 200,
            "unknown fields are ignored")
        let response = try post(server, "/v3/kv/put", body)
        #expect(response.status == 400 && response.contains("\"error\":\"\(reason)\""), "\(response)")
    }

    @Test("A learner serves only status, the member list and serializable reads")
    func learnerServesOnlyStatusAndSerializableReads() throws {
        let server = try APIServer()
        _ = try post(server, "/v3/kv/put", #"{"key":"YQ==","value":"YQ=="}"#)
        try server.onLoop { $0.store.isLearner = true }
        #expect(try post(server, "/v3/kv/range", #"{"key":"YQ==","serializable":true}"#).contains(#""count":"1""#))
        #expect(
            try post(server, "/v3/maintenance/status", "{}").status == 200
                && post(server, "/v3/cluster/member/list", "{}").status == 200)
        for (path, body) in [("kv/range", #"{"key":"YQ=="}"#), ("kv/put", #"{"key":"YQ=="}"#), ("lease/leases", "{}")] {
            let response = try post(server, "/v3/\(path)", body)
            #expect(
                response.status == 503 && response.contains("etcdserver: rpc not supported for learner"),
                "\(path): \(response)")
        }
        #expect(try post(server, "/v3/watch", #"{"create_request":{"key":"YQ=="}}"#).status == 503)
    }

    @Test("Names are strings for users and roles, and base64 for locks and elections")
    func nameIsStringForRolesAndBase64ForElections() throws {
        let server = try APIServer()
        #expect(try post(server, "/v3/auth/role/add", #"{"name":"abc"}"#).status == 200)
        #expect(try post(server, "/v3/election/leader", #"{"name":"abc"}"#).contains("illegal base64"))
    }

    @Test("A proclaim without a lease gets a one-minute lease")
    func proclaimWithoutLeaseGetsOneMinuteLease() throws {
        let server = try APIServer()
        _ = try post(server, "/v3/lease/grant", #"{"ID":7,"TTL":600}"#)
        let won = try post(server, "/v3/election/campaign", #"{"name":"\#(base64("e"))","lease":7}"#)
        let match = try #require(won.firstMatch(of: /"key":"([^"]+)","rev":"(\d+)"/), "\(won)")
        let leader = #"{"key":"\#(match.output.1)","rev":"\#(match.output.2)"}"#
        #expect(try post(server, "/v3/election/proclaim", #"{"leader":\#(leader),"value":"YQ=="}"#).status == 200)
        let lease = try #require(
            try post(server, "/v3/kv/range", #"{"key":"\#(match.output.1)"}"#).firstMatch(of: /"lease":"(\d+)"/)
        ).output.1
        #expect(lease != "7")
        #expect(try post(server, "/v3/lease/timetolive", #"{"ID":\#(lease)}"#).contains(#""grantedTTL":"60""#))
    }

    @Test("A CORRUPT alarm blocks all writes until it is disarmed")
    func corruptAlarmBlocksAllWrites() throws {
        let server = try APIServer()
        for request in [("kv/put", #"{"key":"YQ=="}"#), ("lease/grant", #"{"ID":7,"TTL":600}"#)] {
            #expect(try post(server, "/v3/" + request.0, request.1).status == 200)
        }
        func alarm(_ action: String) throws {
            #expect(
                try post(server, "/v3/maintenance/alarm", #"{"action":"\#(action)","alarm":"CORRUPT"}"#).status == 200)
        }
        try alarm("ACTIVATE")
        for (path, body) in [
            ("kv/put", #"{"key":"YQ=="}"#), ("kv/txn", #"{"success":[{"request_delete_range":{"key":"YQ=="}}]}"#),
            ("lease/grant", #"{"TTL":60}"#),
            ("kv/deleterange", #"{"key":"YQ=="}"#), ("lease/revoke", #"{"ID":7}"#),
            ("kv/compaction", #"{"revision":2}"#),
            ("lock/unlock", #"{"key":"YQ=="}"#),
        ] {
            let response = try post(server, "/v3/\(path)", body)
            #expect(
                response.status == 500 && response.body.contains("etcdserver: corrupt cluster"), "\(path): \(response)")
        }
        #expect(try post(server, "/v3/kv/range", #"{"key":"YQ=="}"#).body.contains(#""count":"1""#))
        try alarm("DEACTIVATE")
        #expect(try post(server, "/v3/kv/deleterange", #"{"key":"YQ=="}"#).body.contains(#""deleted":"1""#))
    }

    @Test("A NOSPACE alarm blocks puts and lease grants, but not deletions")
    func noSpaceAlarmBlocksPutsButNotDeletes() throws {
        var configuration = ClientAPIConfiguration()
        configuration.serverVersion = "3.5.30"
        let server = try APIServer(configuration)
        _ = try post(server, "/v3/lease/grant", #"{"ID":7,"TTL":600}"#)
        _ = try post(server, "/v3/kv/put", #"{"key":"YQ=="}"#)
        #expect(try post(server, "/v3/maintenance/alarm", #"{"action":"ACTIVATE","alarm":"NOSPACE"}"#).status == 200)
        for (path, body) in [
            ("kv/put", #"{"key":"YQ=="}"#), ("kv/txn", #"{"failure":[{"request_put":{"key":"YQ=="}}]}"#),
            ("lease/grant", #"{"TTL":60}"#),
        ] {
            #expect(try post(server, "/v3/\(path)", body).status == 429)
        }
        let lock = try post(server, "/v3/lock/lock", #"{"name":"YQ==","lease":7}"#)
        #expect(lock.status == 500 && lock.body.contains("etcdserver: mvcc: database space exceeded"), "\(lock)")
        #expect(try server.send("GET", "/health").body.contains("ALARM NOSPACE"))
        #expect(try server.send("GET", "/health?exclude=NOSPACE&serializable=true").status == 200)
        #expect(try post(server, "/v3/kv/deleterange", #"{"key":"YQ=="}"#).body.contains(#""deleted":"1""#))
        _ = try post(server, "/v3/maintenance/alarm", #"{"action":"DEACTIVATE","alarm":"NOSPACE"}"#)
        #expect(try post(server, "/v3/kv/put", #"{"key":"YQ=="}"#).status == 200)
    }

    @Test("A write that would exceed the quota is rejected, and smaller writes are not")
    func writeBeyondQuotaIsRejected() throws {
        let server = try APIServer()
        try server.onLoop { $0.store.quotaBytes = 10_000 }
        let long = String(repeating: "A", count: 8000)
        #expect(try post(server, "/v3/kv/put", #"{"key":"YQ==","value":"\#(long)"}"#).status == 429)
        #expect(
            try post(server, "/v3/kv/txn", #"{"success":[{"request_put":{"key":"YQ==","value":"\#(long)"}}]}"#).status
                == 429)
        #expect(try post(server, "/v3/kv/put", #"{"key":"YQ==","value":"\#(long.prefix(4000))"}"#).status == 200)
        #expect(try post(server, "/v3/kv/deleterange", #"{"key":"YQ=="}"#).body.contains(#""deleted":"1""#))
    }

    @Test("Probes report each check and skip excluded ones")
    func probesReportEachCheckAndHonourExclude() throws {
        let server = try APIServer()
        #expect(try server.send("GET", "/livez").body == "ok\n")
        #expect(
            try server.send("GET", "/readyz?verbose").body
                == "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\n[+]non_learner ok\nok\n")
        try server.onLoop { $0.leader = 0 }
        #expect(try server.send("GET", "/livez").status == 200)
        let failed = try server.send("GET", "/readyz")
        #expect(
            failed.status == 503 && failed.body.contains("[-]linearizable_read failed: etcdserver: no leader"),
            "\(failed)")
        #expect(try server.send("GET", "/readyz?exclude=linearizable_read").status == 200)
        #expect(try server.send("GET", "/readyz/data_corruption").status == 200)
        #expect(try server.send("GET", "/readyz/linearizable_read?exclude=linearizable_read").status == 503)
        #expect(
            try server.send("GET", "/readyz/other").status == 404
                && server.send("GET", "/livez/non_learner").status == 404)
        let page = try server.send("GET", "/metrics")
        #expect(page.contains(#"etcd_server_healthcheck{name="linearizable_read",type="readyz"} 0"#))
        #expect(
            page.contains(#"etcd_server_healthchecks_total{name="linearizable_read",status="error",type="readyz"} 2"#))
    }

    @Test("A request that requires a leader is rejected by a member without one")
    func requireLeaderRequestFailsWithoutLeader() throws {
        let server = try APIServer()
        let sendRange = { (value: String) in
            try server.send(
                "POST", "/v3/kv/range", form: #"{"key":"YQ=="}"#, fields: "Grpc-Metadata-hasleader: \(value)\r\n")
        }
        #expect(try sendRange("true").status == 200)
        try server.onLoop { $0.leader = 0 }
        let rejected = try sendRange("true")
        #expect(rejected.status == 503 && rejected.body.contains("etcdserver: no leader"), "\(rejected)")
        #expect(try sendRange("false").status == 200)
        let users = try server.send(
            "POST", "/v3/auth/user/list", form: "{}", fields: "Grpc-Metadata-hasleader: true\r\n")
        #expect(users.status == 503 && users.body.contains("etcdserver: no leader"), "\(users)")
    }
}
