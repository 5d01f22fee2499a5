import Auth
import Foundation
import MVCC
import ReplicaRuntime
import TestSupport
import Testing

@testable import APICommon
@testable import ClientAPI

@Suite("Authorization across the two APIs, for leases, and with JWTs")
struct CrossAPIAccessTests {
    private let server: APIServer

    init() throws {
        let jwt = try JWTProvider(method: "HS256", publicKey: nil, privateKey: Array("key".utf8), ttlSeconds: 3600)
        var configuration = ClientAPIConfiguration()
        configuration.v3.jwtProvider = jwt
        server = try APIServer(configuration)
    }

    private func post(_ path: String, _ body: String = "{}", as token: String = "") throws -> String {
        try server.send("POST", "/v3/\(path)", form: body, fields: token.isEmpty ? "" : "Authorization: \(token)\r\n")
    }

    private func postExpectingOK(_ path: String, _ body: String = "{}", as token: String = "") throws {
        let response = try post(path, body, as: token)
        try #require(response.status == 200, "\(path): \(response)")
    }

    private func logIn(_ user: String, _ password: String = "pw") throws -> String {
        let response = try post("auth/authenticate", #"{"name":"\#(user)","password":"\#(password)"}"#)
        return String(try #require(response.firstMatch(of: /"token":"([^"]+)"/), "\(response)").output.1)
    }

    private func enableV3(as token: String = "") throws {
        try postExpectingOK("auth/user/add", #"{"name":"root","password":"pw"}"#, as: token)
        try postExpectingOK("auth/user/grant", #"{"user":"root","role":"root"}"#, as: token)
        try postExpectingOK("auth/enable", as: token)
    }

    private func enableV2() throws {
        try #require(
            try server.send("PUT", "/v2/auth/users/root", form: #"{"user":"root","password":"two"}"#).status == 201)
        try #require(try server.send("PUT", "/v2/auth/enable").status == 200)
    }

    @Test func v2WatchEndsWhenV3AuthenticationIsEnabled() throws {
        let watch = try server.client()
        watch.send(APIServer.request("GET", "/v2/keys/a?wait=true&stream=true"))
        #expect(try watch.receive(through: "\r\n\r\n").hasPrefix("HTTP/1.1 200"))
        try enableV3()
        #expect(try watch.receive(through: "0\r\n\r\n") == "0\r\n\r\n")
    }

    @Test func v3WatchEndsWhenV2AuthenticationIsEnabled() throws {
        let watch = try server.client()
        watch.send(APIServer.request("POST", "/v3/watch", form: #"{"create_request":{"key":"YQ=="}}"#))
        _ = try watch.receive(through: #""created":true"#)
        try enableV2()
        #expect(try watch.receive(through: "denied").contains(#""canceled":true"#))
    }

    @Test func v2RootLogsInAndEnablesV3Authentication() throws {
        try enableV2()
        #expect(
            try post("auth/authenticate", #"{"name":"root","password":"bad"}"#).contains(
                "authentication is not enabled"))
        let token = try logIn("root", "two")
        #expect(try post("kv/range", #"{"key":"YQ=="}"#, as: token).status == 403)
        try enableV3(as: token)
        #expect(try post("auth/disable", as: token).status == 403)
        try postExpectingOK("kv/range", #"{"key":"YQ=="}"#, as: logIn("root"))
    }

    @Test func userChangeIsAuthorizedAfterCatchingUp() throws {
        try server.onLoop { $0.store.heldCatchUps = [] }
        let client = try server.client()
        client.send(APIServer.request("PUT", "/v2/auth/users/root", form: #"{"user":"root","password":"mine"}"#))
        try #require(try server.eventually { $0.store.heldCatchUps?.count == 1 })
        try server.onLoop { replica in
            replica.authStores.v3 = V3AuthStore(isEnabled: true, revision: 2, users: [], roles: [])
            replica.store.heldCatchUps?.removeFirst()(nil)
        }
        #expect(try client.receiveResponse().status == 401)
    }

    @Test("A JWT that this member has not seen is verified on every route")
    func uncachedTokenIsVerifiedOnEveryRoute() throws {
        try enableV3()
        let revision = try server.onLoop { $0.v3AuthStore.revision }
        var serial = 0
        func newToken(secret: String = "key") -> String {
            serial += 1
            return ForeignToken.make(#"{"revision":\#(revision),"username":"root","jti":"\#(serial)"}"#, secret: secret)
        }
        let range = #"{"key":"YQ=="}"#
        let padding = String(repeating: " ", count: 20_000)
        for body in [range, range + padding] {
            try postExpectingOK("kv/range", body, as: newToken())
            #expect(try post("kv/range", body, as: newToken(secret: "other")).contains("invalid auth token"))
        }
        for (secret, status) in [("key", 200), ("other", 401)] {
            let fields = "Authorization: \(newToken(secret: secret))\r\n"
            #expect(try server.send("GET", "/v2/auth/users", fields: fields).status == status)
        }

        let creates = (1...3).map { #"{"create_request":{"key":"YQ==","watch_id":"\#($0)"}}"# }
        let watch = try server.client()
        watch.send(
            APIServer.request("POST", "/v3/watch", form: creates.joined(), fields: "Authorization: \(newToken())\r\n"))
        let responses = try watch.receive(through: #""watch_id":"3""#)
        #expect(responses.matches(of: /"watch_id":"(\d)"/).map { String($0.output.1) } == ["1", "2", "3"])
        #expect(!responses.contains("canceled"))

        let socket = try server.client()
        socket.send(
            "GET /v3/watch HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nSec-WebSocket-Key: a\r\n"
                + "Sec-WebSocket-Protocol: Bearer, \(newToken())\r\n\r\n")
        try #require(try socket.receive(through: "\r\n\r\n").hasPrefix("HTTP/1.1 101 "))
        // A text frame that is too long for an anonymous client, with a mask of zeros.
        let message = Array((creates[0] + padding).utf8)
        let head: [UInt8] = [0x81, 0xfe, UInt8(message.count >> 8), UInt8(message.count & 0xff), 0, 0, 0, 0]
        socket.send(head + message)
        #expect(try !socket.receive(through: #""created":true"#).contains("canceled"))
    }

    @Test(arguments: [false, true])
    func signedTokenEndsWithItsPassword(isRecreated: Bool) throws {
        try enableV3()
        let root = try logIn("root")
        func create() throws {
            try postExpectingOK("auth/user/add", #"{"name":"u","password":"pw"}"#, as: root)
            try postExpectingOK("auth/user/grant", #"{"user":"u","role":"root"}"#, as: root)
        }
        try create()
        let old = try logIn("u")
        let revision = try server.onLoop { $0.v3AuthStore.revision }
        let foreign = ForeignToken.make(user: "u", revision: revision, secret: "key")
        for token in [old, foreign] { try postExpectingOK("maintenance/status", as: token) }
        let watch = try server.client()
        let request = #"{"create_request":{"key":"YQ=="}}"#
        watch.send(APIServer.request("POST", "/v3/watch", form: request, fields: "Authorization: \(old)\r\n"))
        _ = try watch.receive(through: #""created":true"#)
        if isRecreated {
            try postExpectingOK("auth/user/delete", #"{"name":"u"}"#, as: root)
            try create()
        } else {
            try postExpectingOK("auth/user/changepw", #"{"name":"u","password":"pw"}"#, as: root)
        }
        #expect(try watch.receive(through: "denied").contains(#""canceled":true"#))
        for (token, status, error) in [
            (old, 401, "invalid auth token"), (foreign, 400, "revision of auth store is old"),
        ] {
            for path in ["kv/range", "lock/unlock", "election/resign", "maintenance/status", "auth/disable"] {
                #expect(try post(path, as: token).contains(error), "\(path)")
            }
            #expect(try post("lease/keepalive", as: token).status == status)
            #expect(try server.send("GET", "/etclite/backup", fields: "Authorization: \(token)\r\n").status == 401)
        }
        try postExpectingOK("maintenance/status", as: logIn("u"))
    }

    @Test func quorumWaitIsWithdrawnOnDisconnect() throws {
        try server.onLoop { $0.store.heldCatchUps = [] }
        do {
            let client = try server.client()
            client.send(APIServer.request("POST", "/v3/auth/authenticate", form: #"{"name":"u","password":"pw"}"#))
            try #require(try server.eventually { $0.store.heldCatchUps?.count == 1 && $0.withdrawn.isEmpty })
            client.reset()
        }
        #expect(try server.eventually { !$0.withdrawn.isEmpty })
    }

    @Test func forbiddenRevokeAndLockAreNotProposed() throws {
        try postExpectingOK("auth/user/add", #"{"name":"u","password":"pw"}"#)
        try postExpectingOK("lease/grant", #"{"ID":1,"TTL":600}"#)
        try postExpectingOK("kv/put", #"{"key":"YQ==","lease":1}"#)
        try enableV3()
        let user = try logIn("u")
        let before = try server.onLoop { $0.clients.count }
        #expect(try post("lease/revoke", #"{"ID":1}"#, as: user).contains("permission denied"))
        #expect(try post("lock/lock", #"{"name":"bA==","lease":1}"#, as: user).contains("permission denied"))
        #expect(try server.onLoop { $0.clients.count } == before)
    }

    @Test func leaseCallsNeedPermissionsOnAttachedKeys() throws {
        try postExpectingOK("auth/role/add", #"{"name":"r"}"#)
        try postExpectingOK("auth/role/grant", #"{"name":"r","perm":{"permType":"READWRITE","key":"YQ=="}}"#)
        try postExpectingOK("auth/role/grant", #"{"name":"r","perm":{"permType":"READ","key":"Yg=="}}"#)
        try postExpectingOK("auth/user/add", #"{"name":"u","password":"pw"}"#)
        try postExpectingOK("auth/user/grant", #"{"user":"u","role":"r"}"#)
        try enableV3()
        let root = try logIn("root")
        let user = try logIn("u")
        // More leases than one batch of lookups.
        try server.onLoop { for id in 1...100 { _ = $0.store.apply(.grant(lease: Int64(id), seconds: 600)) } }
        func isDenied(_ call: String, _ token: String) throws -> Bool {
            let body = call == "leases" ? "{}" : call == "timetolive" ? #"{"ID":100,"keys":true}"# : #"{"ID":100}"#
            let response = try post("lease/\(call)", body, as: token)
            #expect(response.status == 200 || response.status == 403, "\(response)")
            return response.status == 403
        }
        let calls = ["keepalive", "timetolive", "leases"]
        for (key, denied): (String, [String]) in [("YQ==", []), ("Yg==", ["keepalive"]), ("Yw==", calls)] {
            try postExpectingOK("kv/put", #"{"key":"\#(key)","lease":100}"#, as: root)
            #expect(try calls.filter { try isDenied($0, user) } == denied, "\(key)")
            #expect(try calls.filter { try isDenied($0, root) } == [])
        }
    }
}
