import Access
import EtcdMessages
import Foundation
import NIOCore
import NIOPosix
import Revisions
import TestSupport
import Testing

@testable import ClientAPI

/// Users, roles and tokens over JSON, as a client meets them. What etcd answers in each case is in the shared conformance sessions.
@Suite("v3 authentication")
struct AuthTests {
    private let server: APIServer

    init() throws { server = try APIServer() }

    private init(key: TokenKey) throws {
        var configuration = ClientAPIConfiguration()
        configuration.v3.tokenKey = key
        server = try APIServer(configuration)
    }

    private func post(_ path: String, _ body: String = "{}", as token: String = "") throws -> String {
        try server.ask("POST", "/v3/\(path)", form: body, fields: token.isEmpty ? "" : "Authorization: \(token)\r\n")
    }

    private func must(_ path: String, _ body: String = "{}", as token: String = "") throws {
        let answer = try post(path, body, as: token)
        #expect(answer.status == 200, "\(path): \(answer)")
    }

    private func refusal(_ path: String, _ body: String, as token: String = "") throws -> String {
        let answer = try post(path, body, as: token)
        return answer.status == 200 ? "" : String(answer.firstMatch(of: /"message":"([^"]*)"/)?.output.1 ?? "?")
    }

    private func token(_ user: String, _ password: String) throws -> String {
        let answer = try post("auth/authenticate", #"{"name":"\#(user)","password":"\#(password)"}"#)
        return String(try #require(answer.firstMatch(of: /"token":"([^"]+)"/), "\(answer)").output.1)
    }

    private func key(_ name: String) -> String { #"{"key":"\#(Data(name.utf8).base64EncodedString())"}"# }

    private func grant(_ key: String, _ acts: String = "READ") -> String {
        #"{"name":"r","perm":{"permType":"\#(acts)","key":"\#(Data(key.utf8).base64EncodedString())"}}"#
    }

    /// root, and u who may read a, write b, and both c.
    private func secure() throws {
        try must("auth/user/add", #"{"name":"root","password":"secret"}"#)
        try must("auth/user/grant", #"{"user":"root","role":"root"}"#)
        try must("auth/role/add", #"{"name":"r"}"#)
        for (key, acts) in [("a", "READ"), ("b", "WRITE"), ("c", "READWRITE")] { try must("auth/role/grant", grant(key, acts)) }
        try must("auth/user/add", #"{"name":"u","password":"pw"}"#)
        try must("auth/user/grant", #"{"user":"u","role":"r"}"#)
        try must("auth/enable")
    }

    @Test("Each may do what his roles say, and nobody without a token does anything")
    func rights() throws {
        try secure()
        let (root, user) = (try token("root", "secret"), try token("u", "pw"))
        let denied = "etcdserver: permission denied"
        #expect(try refusal("kv/range", key("a")) == "etcdserver: user name is empty")
        #expect(try refusal("kv/range", key("a"), as: "wrong.1") == "etcdserver: invalid auth token")
        #expect(try refusal("kv/range", key("a"), as: user) == "" && refusal("kv/range", key("b"), as: user) == denied)
        #expect(try refusal("kv/put", key("b"), as: user) == "" && refusal("kv/put", key("a"), as: user) == denied)
        #expect(try refusal("kv/put", #"{"key":"Yg==","prev_kv":true}"#, as: user) == denied)
        #expect(try refusal("kv/txn", #"{"success":[{"request_txn":{"failure":[{"request_put":{"key":"YQ=="}}]}}]}"#, as: user) == denied)
        for path in ["auth/user/list", "auth/disable", "auth/status", "cluster/member/remove", "maintenance/transfer-leadership"] {
            #expect(try refusal(path, "{}", as: user) == denied, "\(path)")
        }
        #expect(try refusal("maintenance/hash", "{}", as: user) == "auth: permission denied")
        #expect(try refusal("lease/grant", #"{"TTL":60}"#) == "etcdserver: user name is empty")
        #expect(try refusal("kv/compaction", #"{"revision":1}"#) == "etcdserver: user name is empty")
        #expect(try refusal("cluster/member/list", "{}") == "etcdserver: user name is empty")
        #expect(try refusal("cluster/member/list", "{}", as: user) == "")
        #expect(try refusal("auth/user/get", #"{"name":"u"}"#, as: user) == "" && refusal("auth/user/get", #"{"name":"root"}"#, as: user) == denied)
        let clients = try server.onLoop { $0.clients.map { String(decoding: $0, as: UTF8.self) } }
        #expect(clients.contains { $0.hasPrefix("u@127.0.0.1:") }, "the log tells who it was")
        try must("auth/disable", as: root)
        #expect(try refusal("kv/range", key("b"), as: "wrong.1") == "", "a token is not looked at")
    }

    @Test("A changed password ends tokens; other changes do not")
    func changes() throws {
        try secure()
        let (root, user) = (try token("root", "secret"), try token("u", "pw"))
        #expect(try refusal("auth/authenticate", #"{"name":"u","password":"bad"}"#).contains("authentication failed"))
        #expect(try refusal("auth/authenticate", #"{"name":"v","password":"pw"}"#).contains("authentication failed"))
        try must("auth/role/revoke", #"{"role":"r","key":"YQ=="}"#, as: root)
        #expect(try refusal("kv/range", key("a"), as: user) == "etcdserver: permission denied" && refusal("kv/range", key("c"), as: user) == "")
        // What is remembered of the old password must not count.
        try must("auth/user/changepw", #"{"name":"u","password":"new"}"#, as: root)
        #expect(try refusal("auth/authenticate", #"{"name":"u","password":"pw"}"#).contains("authentication failed"))
        #expect(try refusal("kv/range", key("c"), as: token("u", "new")) == "")
        try must("auth/user/changepw", #"{"name":"u","password":""}"#, as: root)
        #expect(try refusal("auth/authenticate", #"{"name":"u"}"#).contains("authentication failed"), "no password is none that is empty")
    }

    @Test("A token comes in the field of HTTP, or as clients of the gateway name it")
    func fields() throws {
        try secure()
        let (user, body) = (try token("u", "pw"), key("a"))
        for name in ["Authorization", "Grpc-Metadata-Token", "grpc-metadata-token", "Grpc-Metadata-Authorization"] {
            #expect(try server.ask("POST", "/v3/kv/range", form: body, fields: "\(name): \(user)\r\n").status == 200, "\(name)")
        }
        #expect(try server.ask("POST", "/v3/kv/range", form: body, fields: "Grpc-Metadata-Other: \(user)\r\n").status != 200)
    }

    @Test("A backup and the list of members are for root, also when only users of this API count")
    func operators() throws {
        #expect(try server.ask("DELETE", "/v2/members/7").status != 401)
        try secure()
        #expect(try server.ask("DELETE", "/v2/members/7").status == 401)
        for (credentials, status) in [("root:secret", 404), ("root:pw", 401), ("u:pw", 401)] {
            let field = "Authorization: Basic \(Data(credentials.utf8).base64EncodedString())\r\n"
            #expect(try server.ask("DELETE", "/v2/members/7", fields: field).status == status, "\(credentials)")
        }
        #expect(try server.ask("DELETE", "/v2/members/7", fields: "Authorization: \(try token("root", "secret"))\r\n").status == 404)
        #expect(try server.ask("GET", "/v2/members").status == 401)
    }

    @Test("A watch ends when the right to it goes, and others go on")
    func watches() throws {
        try secure()
        let (root, user) = (try token("root", "secret"), try token("u", "pw"))
        func open(_ name: String) throws -> RawClient {
            let client = try server.client()
            client.send(APIServer.request("POST", "/v3/watch", form: #"{"create_request":\#(key(name))}"#, fields: "Authorization: \(user)\r\n"))
            return client
        }
        let refused = try open("b")
        #expect(try refused.take(through: "denied").contains(#""watch_id":"-1","created":true,"canceled":true"#))
        let (first, second) = (try open("a"), try open("c"))
        for watch in [first, second] { _ = try watch.take(through: #""created":true"#) }
        try must("auth/role/revoke", #"{"role":"r","key":"YQ=="}"#, as: root)
        let end = try first.take(through: "denied")
        #expect(end.contains(#""canceled":true"#) && end.contains("rpc error: code = PermissionDenied desc = etcdserver: permission denied"), "\(end)")
        try must("kv/put", key("c"), as: root)
        _ = try second.take(through: #""events""#)
    }

    @Test("Signed tokens: an old one counts no more when users have changed, and none that another key has signed")
    func signed() throws {
        func key(_ secret: String) throws -> TokenKey { try TokenKey(method: "HS256", publicKey: nil, privateKey: Array(secret.utf8), secondsToLive: 60) }
        let tests = try AuthTests(key: try key("one"))
        try tests.secure()
        let (root, user) = (try tests.token("root", "secret"), try tests.token("u", "pw"))
        #expect(try tests.refusal("kv/range", tests.key("a"), as: user) == "" && tests.refusal("kv/range", tests.key("a"), as: "Bearer \(user)") == "")
        let other = try #require(try key("two").token("root", revision: 99, at: Int64(Date().timeIntervalSince1970)))
        #expect(try tests.refusal("kv/range", tests.key("a"), as: other) == "etcdserver: invalid auth token")
        try tests.must("auth/role/add", #"{"name":"s"}"#, as: root)
        #expect(try tests.refusal("kv/range", tests.key("a"), as: user) == "etcdserver: revision of auth store is old")
        try tests.must("auth/disable", as: root)
    }
}

/// What needs no transport.
@Suite("v3 callers")
struct CallerTests {
    private let replica = FakeReplica()
    private let authority: V3Authority

    init() {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        authority = V3Authority(replica, replica, desk: PasswordDesk(loop: loop), key: nil)
        for command: RangeAccessCommand in [
            .addUser(BuiltIn.root, password: [1]), .grantRole(BuiltIn.root, to: BuiltIn.root), .addUser([7], password: nil), .addRole([8]),
            .grantRole([8], to: [7]), .grantRange(RangeGrant(.read, KeyRange([9])), to: [8]), .enable,
        ] { replica.changeRangeAccess(command, client: Array("root@@".utf8)) { _ in } }
    }

    private func error(_ caller: V3Caller, _ key: [UInt8]) -> V3Error? {
        do throws(V3Error) {
            try authority.authorize(caller, .operation(.range(RangeRequest(KeyRange(key)))))
            return nil
        } catch {
            return error
        }
    }

    @Test("A certificate names a user, unless a token does")
    func certificate() {
        let caller = V3Caller(address: Array("@".utf8), commonName: [7])
        #expect(error(caller, [9]) == nil && error(caller, [8]) == .permissionDenied && caller.client == [7] + Array("@@".utf8))
        #expect(error(V3Caller(address: [], commonName: [6]), [9]) == .permissionDenied)
        #expect(error(V3Caller(address: [], commonName: BuiltIn.root, token: [1]), [9]) == .tokenInvalid)
    }

    @Test("A token that is younger than what this member has applied is waited for")
    func lag() throws {
        let secret = SimpleToken.random()
        let caller = V3Caller(address: [], token: Array("\(secret).\(replica.appliedIndex + 1)".utf8))
        #expect(authority.mustWait(for: caller))
        replica.tokens[SimpleToken.mark(Array(secret.utf8))] = [7]
        #expect(!authority.mustWait(for: caller) && error(caller, [9]) == nil)
        #expect(!authority.mustWait(for: V3Caller(address: [], token: Array("\(SimpleToken.random()).\(replica.appliedIndex)".utf8))))
    }

    @Test("What was read is not told when the right to it has gone meanwhile")
    func reading() {
        let caller = V3Caller(address: [], commonName: [7])
        let read = Operation.range(RangeRequest(KeyRange([9])))
        #expect(error(caller, [9]) == nil && authority.mayStillRead(caller, read))
        replica.changeRangeAccess(.deleteUser([7]), client: Array("root@@".utf8)) { _ in }
        #expect(!authority.mayStillRead(caller, read))
        replica.changeRangeAccess(.disable, client: Array("root@@".utf8)) { _ in }
        #expect(authority.mayStillRead(caller, read))
    }
}
