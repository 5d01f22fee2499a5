import Auth
import Background
import EtcdProto
import Foundation
import MVCC
import NIOCore
import NIOPosix
import TestSupport
import Testing

@testable import APICommon
@testable import ClientAPI
@testable import V3API

/// Tests users, roles and tokens through the JSON gateway. The conformance suite records etcd's responses to the same
/// cases.
@Suite("v3 authentication")
struct V3AuthTests {
    private let server: APIServer

    init() throws { server = try APIServer() }

    private init(key: JWTProvider) throws {
        var configuration = ClientAPIConfiguration()
        configuration.v3.jwtProvider = key
        server = try APIServer(configuration)
    }

    private func post(_ path: String, _ body: String = "{}", as token: String = "") throws -> String {
        try server.send("POST", "/v3/\(path)", form: body, fields: token.isEmpty ? "" : "Authorization: \(token)\r\n")
    }

    private func postExpectingOK(_ path: String, _ body: String = "{}", as token: String = "") throws {
        let response = try post(path, body, as: token)
        #expect(response.status == 200, "\(path): \(response)")
    }

    private func errorMessage(_ path: String, _ body: String, as token: String = "") throws -> String {
        let response = try post(path, body, as: token)
        return response.status == 200 ? "" : String(response.firstMatch(of: /"message":"([^"]*)"/)?.output.1 ?? "?")
    }

    private func token(_ user: String, _ password: String) throws -> String {
        let response = try post("auth/authenticate", #"{"name":"\#(user)","password":"\#(password)"}"#)
        return String(try #require(response.firstMatch(of: /"token":"([^"]+)"/), "\(response)").output.1)
    }

    private func key(_ name: String) -> String { #"{"key":"\#(Data(name.utf8).base64EncodedString())"}"# }

    private func grant(_ key: String, _ permType: String = "READ") -> String {
        #"{"name":"r","perm":{"permType":"\#(permType)","key":"\#(Data(key.utf8).base64EncodedString())"}}"#
    }

    /// Enables authentication with root and the user u, who may read a, write b, and read and write c.
    private func enableAuth() throws {
        try postExpectingOK("auth/user/add", #"{"name":"root","password":"secret"}"#)
        try postExpectingOK("auth/user/grant", #"{"user":"root","role":"root"}"#)
        try postExpectingOK("auth/role/add", #"{"name":"r"}"#)
        for (key, permType) in [("a", "READ"), ("b", "WRITE"), ("c", "READWRITE")] {
            try postExpectingOK("auth/role/grant", grant(key, permType))
        }
        try postExpectingOK("auth/user/add", #"{"name":"u","password":"pw"}"#)
        try postExpectingOK("auth/user/grant", #"{"user":"u","role":"r"}"#)
        try postExpectingOK("auth/enable")
    }

    @Test("A request needs a token and the permissions of its user's roles")
    func requestsNeedTokenAndRolePermissions() throws {
        try enableAuth()
        let root = try token("root", "secret")
        let user = try token("u", "pw")
        let denied = "etcdserver: permission denied"
        #expect(try errorMessage("kv/range", key("a")) == "etcdserver: user name is empty")
        #expect(try errorMessage("kv/range", key("a"), as: "wrong.1") == "etcdserver: invalid auth token")
        #expect(
            try errorMessage("kv/range", key("a"), as: user) == ""
                && errorMessage("kv/range", key("b"), as: user) == denied)
        #expect(
            try errorMessage("kv/put", key("b"), as: user) == "" && errorMessage("kv/put", key("a"), as: user) == denied
        )
        #expect(try errorMessage("kv/put", #"{"key":"Yg==","prev_kv":true}"#, as: user) == denied)
        #expect(
            try errorMessage(
                "kv/txn", #"{"success":[{"request_txn":{"failure":[{"request_put":{"key":"YQ=="}}]}}]}"#, as: user)
                == denied)
        for path in ["auth/user/list", "auth/disable", "cluster/member/remove", "maintenance/transfer-leadership"] {
            #expect(try errorMessage(path, "{}", as: user) == denied, "\(path)")
        }
        #expect(try errorMessage("auth/status", "{}") == "" && errorMessage("auth/status", "{}", as: "wrong.1") == "")
        #expect(try errorMessage("maintenance/hash", "{}", as: user) == "auth: permission denied")
        #expect(try errorMessage("lease/grant", #"{"TTL":60}"#) == "etcdserver: user name is empty")
        #expect(try errorMessage("kv/compaction", #"{"revision":1}"#) == "etcdserver: user name is empty")
        #expect(try errorMessage("cluster/member/list", "{}") == "etcdserver: user name is empty")
        #expect(try errorMessage("cluster/member/list", "{}", as: user) == "")
        #expect(
            try errorMessage("auth/user/get", #"{"name":"u"}"#, as: user) == ""
                && errorMessage("auth/user/get", #"{"name":"root"}"#, as: user) == denied)
        let clients = try server.onLoop { $0.clients.map { String(decoding: $0, as: UTF8.self) } }
        #expect(clients.contains { $0.hasPrefix("u@127.0.0.1:") }, "the log entry records the user")
        try postExpectingOK("auth/disable", as: root)
        #expect(
            try errorMessage("kv/range", key("b"), as: "wrong.1") == "",
            "tokens are ignored while authentication is off")
    }

    @Test("A changed password invalidates the old one; a role change keeps tokens valid")
    func oldPasswordFailsButTokenSurvivesRoleChange() throws {
        try enableAuth()
        let root = try token("root", "secret")
        let user = try token("u", "pw")
        #expect(
            try errorMessage("auth/authenticate", #"{"name":"u","password":"bad"}"#).contains("authentication failed"))
        #expect(
            try errorMessage("auth/authenticate", #"{"name":"v","password":"pw"}"#).contains("authentication failed"))
        try postExpectingOK("auth/role/revoke", #"{"role":"r","key":"YQ=="}"#, as: root)
        #expect(
            try errorMessage("kv/range", key("a"), as: user) == "etcdserver: permission denied"
                && errorMessage("kv/range", key("c"), as: user) == "")
        // The cached result for the old password must not be used.
        try postExpectingOK("auth/user/changepw", #"{"name":"u","password":"new"}"#, as: root)
        #expect(
            try errorMessage("auth/authenticate", #"{"name":"u","password":"pw"}"#).contains("authentication failed"))
        #expect(try errorMessage("kv/range", key("c"), as: token("u", "new")) == "")
        try postExpectingOK("auth/user/changepw", #"{"name":"u","password":""}"#, as: root)
        #expect(
            try errorMessage("auth/authenticate", #"{"name":"u"}"#).contains("authentication failed"),
            "an empty password never matches")
    }

    @Test("A token is accepted in Authorization and in the gateway's metadata headers")
    func tokenIsAcceptedInAuthorizationOrGatewayHeader() throws {
        try enableAuth()
        let user = try token("u", "pw")
        let body = key("a")
        for name in ["Authorization", "Grpc-Metadata-Token", "grpc-metadata-token", "Grpc-Metadata-Authorization"] {
            #expect(
                try server.send("POST", "/v3/kv/range", form: body, fields: "\(name): \(user)\r\n").status == 200,
                "\(name)")
        }
        #expect(
            try server.send("POST", "/v3/kv/range", form: body, fields: "Grpc-Metadata-Other: \(user)\r\n").status
                != 200)
    }

    @Test("The v2 member endpoints are protected even if only v3 authentication is on")
    func v2MemberEndpointsAreProtectedByV3Auth() throws {
        #expect(try server.send("DELETE", "/v2/members/7").status != 401)
        try enableAuth()
        #expect(try server.send("DELETE", "/v2/members/7").status == 401)
        for (credentials, status) in [("root:secret", 404), ("root:pw", 401), ("u:pw", 401)] {
            let field = "Authorization: Basic \(Data(credentials.utf8).base64EncodedString())\r\n"
            #expect(try server.send("DELETE", "/v2/members/7", fields: field).status == status, "\(credentials)")
        }
        #expect(
            try server.send("DELETE", "/v2/members/7", fields: "Authorization: \(try token("root", "secret"))\r\n")
                .status == 404)
        #expect(try server.send("GET", "/v2/members").status == 401)
    }

    @Test("A watch ends when its permission is revoked; other watches continue")
    func watchEndsWhenPermissionIsRevoked() throws {
        try enableAuth()
        let root = try token("root", "secret")
        let user = try token("u", "pw")
        func open(_ name: String) throws -> RawClient {
            let client = try server.client()
            client.send(
                APIServer.request(
                    "POST", "/v3/watch", form: #"{"create_request":\#(key(name))}"#,
                    fields: "Authorization: \(user)\r\n"))
            return client
        }
        let denied = try open("b")
        #expect(try denied.receive(through: "denied").contains(#""watch_id":"-1","created":true,"canceled":true"#))
        let first = try open("a")
        let second = try open("c")
        for watch in [first, second] { _ = try watch.receive(through: #""created":true"#) }
        try postExpectingOK("auth/role/revoke", #"{"role":"r","key":"YQ=="}"#, as: root)
        let end = try first.receive(through: "denied")
        #expect(
            end.contains(#""canceled":true"#)
                && end.contains("rpc error: code = PermissionDenied desc = etcdserver: permission denied"), "\(end)")
        try postExpectingOK("kv/put", key("c"), as: root)
        _ = try second.receive(through: #""events""#)
    }

    @Test("A JWT is rejected after users or roles change, or if another key signed it")
    func staleOrForeignJWTIsRejected() throws {
        func key(_ secret: String) throws -> JWTProvider {
            try JWTProvider(method: "HS256", publicKey: nil, privateKey: Array(secret.utf8), ttlSeconds: 60)
        }
        let tests = try V3AuthTests(key: try key("one"))
        try tests.enableAuth()
        let root = try tests.token("root", "secret")
        let user = try tests.token("u", "pw")
        #expect(
            try tests.errorMessage("kv/range", tests.key("a"), as: user) == ""
                && tests.errorMessage("kv/range", tests.key("a"), as: "Bearer \(user)") == "")
        let other = ForeignToken.make(user: "root", revision: 99, secret: "two")
        #expect(try tests.errorMessage("kv/range", tests.key("a"), as: other) == "etcdserver: invalid auth token")
        try tests.postExpectingOK("auth/role/add", #"{"name":"s"}"#, as: root)
        #expect(
            try tests.errorMessage("kv/range", tests.key("a"), as: user) == "etcdserver: revision of auth store is old")
        try tests.postExpectingOK("auth/disable", as: root)
    }
}

/// Tests of `V3Authorizer` that need no transport.
@Suite("v3 authorizer")
struct V3AuthorizerTests {
    private let replica = FakeReplica()
    private let authorizer: V3Authorizer

    init() {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        authorizer = V3Authorizer(replica, hasher: PasswordHasher(loop: loop), jwt: nil)
        for command: V3AuthCommand in [
            .addUser(BuiltIn.root, password: [1]), .grantRole(BuiltIn.root, to: BuiltIn.root),
            .addUser([7], password: nil),
            .addRole([8]),
            .grantRole([8], to: [7]), .grantRange(RangePermission(.read, KeyRange([9])), to: [8]), .enable,
        ] { replica.changeV3Auth(command, client: Array("root@@".utf8)) { _ in } }
    }

    private func error(_ caller: Caller, _ key: [UInt8]) -> V3Error? {
        do throws(V3Error) {
            try authorizer.authorize(caller, .operation(.range(RangeRequest(KeyRange(key)))))
            return nil
        } catch {
            return error
        }
    }

    @Test("A certificate identifies the user unless a token is sent")
    func certificateIdentifiesUserUnlessTokenIsSent() {
        let caller = Caller(address: Array("@".utf8), commonName: [7])
        #expect(
            error(caller, [9]) == nil && error(caller, [8]) == .permissionDenied
                && caller.client == [7] + Array("@@".utf8))
        #expect(error(Caller(address: [], commonName: [6]), [9]) == .permissionDenied)
        #expect(error(Caller(address: [], commonName: BuiltIn.root, token: [1]), [9]) == .tokenInvalid)
    }

    @Test func concurrentLeaseListingsShareTheirParallelLookups() {
        let leases = LeaseAuthorizer(replica)
        var allowed = 0
        replica.store.heldLookups = []
        for _ in 0..<100 {
            leases.check(Caller(address: []), may: .read, leases: ArraySlice(1...70)) { if $0 == nil { allowed += 1 } }
        }
        #expect(replica.store.heldLookups?.count == 352)
        while let answer = replica.store.heldLookups?.popLast() { answer(.success(nil)) }
        #expect(allowed == 100)
    }

    @Test("A token newer than the applied index makes the member catch up")
    func tokenAheadOfAppliedIndexNeedsCatchUp() throws {
        let secret = SimpleToken.random()
        let caller = Caller(address: [], token: Array("\(secret).\(replica.appliedIndex + 1)".utf8))
        #expect(authorizer.needsCatchUp(for: caller))
        replica.tokens[SimpleToken.digest(Array(secret.utf8))] = [7]
        #expect(!authorizer.needsCatchUp(for: caller) && error(caller, [9]) == nil)
        #expect(
            !authorizer.needsCatchUp(
                for: Caller(address: [], token: Array("\(SimpleToken.random()).\(replica.appliedIndex)".utf8))))
    }

    @Test("A simple token that the calls of a connection share is looked up for each of them")
    func sharedSimpleTokenIsLookedUpAgain() {
        let secret = SimpleToken.random()
        let bearer = BearerToken(header: Array("Bearer \(secret).1".utf8))
        func call() -> V3Error? {
            error(Caller(address: [], commonName: [], bearer: bearer, requiresLeader: false), [9])
        }
        #expect(call() == .tokenInvalid)
        replica.tokens[SimpleToken.digest(Array(secret.utf8))] = [7]
        #expect(call() == nil)
        replica.tokens = [:]
        #expect(call() == .tokenInvalid)
    }

    @Test("A JWT that the calls of a connection share ends with its password, and when it expires")
    func sharedJWTIsValidatedAgain() throws {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let provider = try JWTProvider(method: "HS256", publicKey: nil, privateKey: [1], ttlSeconds: 1)
        let worker = JWTWorker(provider, loop: loop, permits: FairSemaphore(limit: 1))
        let authorizer = V3Authorizer(replica, hasher: PasswordHasher(loop: loop), jwt: worker)
        let bearer = try #require(BearerToken(header: Array("a.b.c".utf8)))
        func user() -> AuthName? {
            let caller = Caller(address: [], commonName: [], bearer: bearer, requiresLeader: false)
            try? authorizer.identify(caller)
            return caller.identity?.user
        }
        #expect(user() == nil, "its signature has not been verified")
        var claims = JWTProvider.Claims(username: "root", revision: 1, credential: BearerToken.passwordDigest([1]))
        claims.exp = 1
        bearer.verdict = .signed(claims)
        #expect(user() == nil)
        claims.exp = nil
        bearer.verdict = .signed(claims)
        #expect(user() == BuiltIn.root && user() == BuiltIn.root)
        replica.changeV3Auth(.changePassword([2], of: BuiltIn.root), client: Array("root@@".utf8)) { _ in }
        #expect(user() == nil)
    }

    @Test("A read result is withheld if the permission was lost during the read")
    func readResultIsWithheldAfterPermissionLoss() {
        let caller = Caller(address: [], commonName: [7])
        let read = Operation.range(RangeRequest(KeyRange([9])))
        #expect(error(caller, [9]) == nil && authorizer.mayStillRead(caller, read))
        replica.changeV3Auth(.deleteUser([7]), client: Array("root@@".utf8)) { _ in }
        #expect(!authorizer.mayStillRead(caller, read))
        replica.changeV3Auth(.disable, client: Array("root@@".utf8)) { _ in }
        #expect(authorizer.mayStillRead(caller, read))
    }
}
