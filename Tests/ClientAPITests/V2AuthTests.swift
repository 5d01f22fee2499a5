import Auth
import TestSupport
import Testing
import V2Store

/// The sender of a request, and the permissions set up for it.
private enum Actor: String, CaseIterable {
    case guest, wrongPassword, unknownUser, notBasic, none, exact, prefix, root

    var fields: String {
        let value =
            switch self {
            case .guest: ""
            case .notBasic: "Bearer x"
            case .wrongPassword: "Basic cHJlZml4OmJhZA=="  // prefix:bad
            case .unknownUser: "Basic bm9ib2R5OnB3"  // nobody:pw
            case .none: "Basic bm9uZTpwdw=="  // none:pw
            case .exact: "basic ZXhhY3Q6cHc="  // exact:pw
            case .prefix: "Basic cHJlZml4OnB3"  // prefix:pw
            case .root: "Basic cm9vdDpwdw=="  // root:pw
            }
        return value.isEmpty ? "" : "Authorization: \(value)\r\n"
    }

    /// etcd's v2 permission rules, restated independently of the code under test.
    func mayAccess(_ key: String, recursive: Bool) -> Bool {
        switch self {
        case .root: true
        case .guest: key.hasPrefix("/pub/")  // regardless of `recursive`
        case .exact: key == "/own/key" && !recursive
        case .prefix: key.hasPrefix("/own/")
        case .none, .wrongPassword, .unknownUser, .notBasic: false
        }
    }
}

@Suite("v2 authentication and permissions")
struct V2AuthTests {
    private let server: APIServer

    init() throws {
        server = try APIServer()
        try put("users/root", #"{"user":"root","password":"pw"}"#, 201)
        for (name, patterns) in [("none", #""#), ("exact", #""/own/key""#), ("prefix", #""/own/*""#)] {
            let permissions = #"{"kv":{"read":[\#(patterns)],"write":[\#(patterns)]}}"#
            try put("roles/\(name)", #"{"role":"\#(name)","permissions":\#(permissions)}"#, 201)
            try put("users/\(name)", #"{"user":"\#(name)","password":"pw","roles":["\#(name)"]}"#, 200)
        }
        try put("roles/guest", #"{"role":"guest","permissions":{"kv":{"read":["/pub/*"],"write":["/pub/*"]}}}"#, 201)
        for path in ["/own/key", "/own/_h/k", "/pub/a", "/other/key"] {
            _ = try server.send("PUT", "/v2/keys\(path)", form: "value=1")
        }
        try put("enable", "", 200)
    }

    private func put(_ path: String, _ body: String, _ status: Int, as actor: Actor = .root) throws {
        let client = try server.client()
        client.send(
            "PUT /v2/auth/\(path) HTTP/1.1\r\nHost: x\r\n\(actor.fields)Content-Type: application/json\r\n"
                + "Content-Length: \(body.utf8.count)\r\n\r\n\(body)")
        let response = try client.receiveResponse()
        #expect(response.status == status, "\(path): \(response)")
    }

    @Test("Every method on every kind of key is allowed or denied according to the rules")
    func keyRequestsFollowPermissionRules() throws {
        var counts = (allowed: 0, rejected: 0)
        for actor in Actor.allCases {
            for key in [
                "/own/key", "/own/key/", "/own", "/own/", "/own/_h/k", "/ownership", "/other/key", "/pub/a", "/pub",
                "/", "",
            ] {
                for recursive in [false, true] {
                    for (verb, extraQuery) in [
                        ("GET", ""), ("GET", "&quorum=true"), ("HEAD", ""), ("PUT", "&prevExist=true&prevIndex=999"),
                        ("POST", "&dir=no"),
                        ("POST", ""), ("DELETE", "&prevIndex=999"),
                    ] {
                        let response = try server.send(
                            verb, "/v2/keys\(key)?recursive=\(recursive)\(extraQuery)",
                            form: verb == "PUT" || verb == "POST" ? "value=1" : nil,
                            fields: actor.fields)
                        let details = "\(actor) \(verb) '\(key)' recursive=\(recursive)\(extraQuery): \(response)"
                        // Invalid parameters are reported before authorization.
                        if extraQuery == "&dir=no" {
                            #expect(response.status == 400, "\(details)")
                        } else if actor.mayAccess(key, recursive: recursive) {
                            counts.allowed += 1
                            #expect(response.status != 401, "\(details)")
                        } else {
                            counts.rejected += 1
                            #expect(
                                response.status == 401 && response.contains("X-Etcd-Index: 0")
                                    && response.contains("X-Etcd-Cluster-Id:"), "\(details)")
                            if verb != "HEAD" {
                                #expect(
                                    response.body.hasPrefix(#"{"errorCode":110,"message":"The request requires user"#),
                                    "\(details)")
                            }
                        }
                    }
                }
            }
        }
        #expect(counts.allowed > 150 && counts.rejected > 600, "\(counts)")
    }

    @Test(
        "A watch requires read permission on the watched key",
        arguments: [("/own/key", false), ("/own", true), ("/own/", true), ("/pub/a", false)])
    func watchRequiresReadPermission(key: String, recursive: Bool) throws {
        for actor in Actor.allCases {
            let client = try server.client()
            client.send(
                "GET /v2/keys\(key)?wait=true&recursive=\(recursive) HTTP/1.1\r\nHost: x\r\n\(actor.fields)\r\n")
            let head = try client.receive(through: "\r\n\r\n")
            #expect(
                head.hasPrefix(actor.mayAccess(key, recursive: recursive) ? "HTTP/1.1 200" : "HTTP/1.1 401"),
                "\(actor) \(key)")
        }
    }

    /// Each endpoint is either root-only or open to all.
    private static let endpoints: [(verb: String, path: String, isRootOnly: Bool)] = [
        ("GET", "/v2/auth/enable", false), ("PUT", "/v2/auth/enable", true), ("DELETE", "/v2/auth/enable", true),
        ("GET", "/v2/auth/users", true), ("GET", "/v2/auth/users/", true), ("GET", "/v2/auth/users/none", true),
        ("PUT", "/v2/auth/users/none", true), ("DELETE", "/v2/auth/users/nobody", true),
        ("GET", "/v2/auth/roles", true), ("GET", "/v2/auth/roles/none", true), ("PUT", "/v2/auth/roles/none", true),
        ("DELETE", "/v2/auth/roles/nothing", true),
        ("GET", "/v2/members", false), ("GET", "/v2/members/leader", false), ("POST", "/v2/members", true),
        ("PUT", "/v2/members/1", true), ("DELETE", "/v2/members/1", true),
        ("GET", "/v2/machines", false), ("GET", "/v2/stats/self", false), ("GET", "/v2/stats/store", false),
        ("GET", "/v2/stats/leader", false), ("GET", "/v2/leader", false), ("GET", "/version", false),
        ("GET", "/health", false),
        ("GET", "/metrics", false), ("GET", "/debug/vars", false), ("PUT", "/config/local/log", true),
        ("GET", "/etclite/backup", true),
    ]

    @Test("Every other endpoint is either open to all or restricted to the root role")
    func otherEndpointsAreOpenOrRootOnly() throws {
        for actor in Actor.allCases {
            // Skip the request that would disable authentication in the middle of the test.
            for endpoint in Self.endpoints
            where actor != .root || endpoint.path != "/v2/auth/enable" || endpoint.verb != "DELETE" {
                let response = try server.send(
                    endpoint.verb, endpoint.path, form: endpoint.verb == "PUT" || endpoint.verb == "POST" ? "" : nil,
                    fields: actor.fields)
                let details = "\(actor) \(endpoint.verb) \(endpoint.path): \(response)"
                if endpoint.isRootOnly, actor != .root {
                    #expect(
                        response.status == 401 && response.body == #"{"message":"Insufficient credentials"}"#,
                        "\(details)")
                    #expect(!response.contains("X-Etcd-Cluster-Id"), "\(details)")
                } else {
                    #expect(response.status != 401, "\(details)")
                }
            }
        }
    }

    /// Returns the status of a GET on a persistent connection.
    private func read(_ key: String, as actor: Actor, on client: RawClient) throws -> Int {
        client.send("GET /v2/keys\(key) HTTP/1.1\r\nHost: x\r\n\(actor.fields)\r\n")
        return try client.receiveResponse().status
    }

    @Test("A connection's cached credentials apply until the user, its permissions or the header changes")
    func cachedCredentialsAreInvalidatedOnChange() throws {
        let client = try server.client()
        for _ in 1...3 {
            #expect(try read("/own/key", as: .prefix, on: client) == 200)
            #expect(try read("/other/key", as: .prefix, on: client) == 401)
        }
        for _ in 1...2 { #expect(try read("/own/key", as: .wrongPassword, on: client) == 401) }
        for _ in 1...2 {
            #expect(
                try read("/own/key", as: .guest, on: client) == 401 && read("/pub/a", as: .guest, on: client) == 200)
        }
        #expect(
            try read("/other/key", as: .root, on: client) == 200 && read("/own/key", as: .prefix, on: client) == 200)
        try put("users/prefix", #"{"user":"prefix","password":"new"}"#, 200)
        #expect(try read("/own/key", as: .prefix, on: client) == 401, "the old password")
        try put("users/prefix", #"{"user":"prefix","password":"pw"}"#, 200)
        #expect(try read("/own/key", as: .prefix, on: client) == 200)
        try put("roles/prefix", #"{"role":"prefix","revoke":{"kv":{"read":["/own/*"]}}}"#, 200)
        #expect(try read("/own/key", as: .prefix, on: client) == 401, "the permission was revoked")
        let delete = try server.send("DELETE", "/v2/auth/users/exact", fields: Actor.root.fields)
        #expect(delete.status == 200)
        #expect(try read("/own/key", as: .exact, on: client) == 401)
    }

    @Test("While authentication is off, everything is open regardless of credentials")
    func everythingIsOpenWhileAuthIsOff() throws {
        _ = try server.send("DELETE", "/v2/auth/enable", fields: Actor.root.fields)
        for actor in Actor.allCases {
            #expect(
                try server.send("PUT", "/v2/keys/other/key", form: "value=2", fields: actor.fields).status == 200,
                "\(actor)")
            #expect(try server.send("GET", "/v2/auth/users", fields: actor.fields).status == 200, "\(actor)")
        }
    }

    @Test("A write is recorded with its user")
    func writeIsRecordedWithItsUser() throws {
        _ = try server.send("PUT", "/v2/keys/own/key", form: "value=2", fields: Actor.prefix.fields)
        _ = try server.send("PUT", "/v2/keys/pub/a", form: "value=2")
        let clients = try server.onLoop { $0.clients.suffix(2).map { Requester($0) } }
        #expect(clients.map(\.user) == [Array("prefix".utf8), nil])
        #expect(clients.allSatisfy { $0.address.starts(with: Array("127.0.0.1:".utf8)) })
    }

    private func stream(as actor: Actor) throws -> RawClient {
        let client = try server.client()
        client.send("GET /v2/keys/own/?wait=true&stream=true&recursive=true HTTP/1.1\r\nHost: x\r\n\(actor.fields)\r\n")
        #expect(try client.receive(through: "\r\n\r\n").hasPrefix("HTTP/1.1 200"))
        return client
    }

    @Test("A watch ends when its permission is revoked or its user's password changes; other watches continue")
    func watchEndsOnRevokeOrPasswordChange() throws {
        let root = try stream(as: .root)
        for (path, body) in [
            ("roles/prefix", #"{"role":"prefix","revoke":{"kv":{"read":["/own/*"]}}}"#),
            ("users/prefix", #"{"user":"prefix","password":"new"}"#),
        ] {
            let client = try stream(as: .prefix)
            try put(path, body, 200)
            #expect(try client.receive(through: "0\r\n\r\n") == "0\r\n\r\n", "\(path)")
            if path == "roles/prefix" { try put(path, #"{"role":"prefix","grant":{"kv":{"read":["/own/*"]}}}"#, 200) }
        }
        #expect(
            try server.send("GET", "/v2/keys/own/key", fields: Actor.prefix.fields).status == 401, "the old password")
        #expect(try server.onLoop { $0.watcherCount } == 1)
        _ = try server.send("PUT", "/v2/keys/own/key", form: "value=3", fields: Actor.root.fields)
        #expect(try root.receive(through: "\n").isEmpty == false)
    }

    @Test("A watch opened before authentication was enabled ends if guests may not read its key")
    func guestWatchEndsWhenAuthIsEnabled() throws {
        _ = try server.send("DELETE", "/v2/auth/enable", fields: Actor.root.fields)
        let client = try stream(as: .guest)
        try put("enable", "", 200)
        #expect(try client.receive(through: "0\r\n\r\n") == "0\r\n\r\n")
    }

    @Test("Passwords are stored as hashes, each with its own salt")
    func passwordsAreStoredAsSaltedHashes() throws {
        let stored = try server.onLoop { $0.authStores.v2.users.map { String(decoding: $0.password, as: UTF8.self) } }
        #expect(stored.count == 4 && Set(stored).count == 4)
        #expect(stored.allSatisfy { $0.hasPrefix("$2a$04$") && $0.count == 60 })
    }

    @Test("By default a password is hashed at the full cost")
    func defaultHashHasFullCost() throws {
        let server = try APIServer(hasCheapHashes: false)
        let client = try server.client()
        let body = #"{"user":"root","password":"pw"}"#
        let head = "PUT /v2/auth/users/root HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n"
        client.send("\(head)Content-Length: \(body.utf8.count)\r\n\r\n\(body)")
        #expect(try client.receiveResponse().status == 201)
        let stored = try server.onLoop { $0.authStores.v2.users.map { String(decoding: $0.password, as: UTF8.self) } }
        #expect(stored.map { $0.hasPrefix("$2a$10$") } == [true])
    }

    @Test(
        "Extra path segments after a name are rejected for any caller and method",
        arguments: ["GET", "POST", "PUT", "DELETE"])
    func extraPathAfterNameIsRejected(verb: String) throws {
        let response = try server.send(verb, "/v2/auth/users/a/b", form: verb == "GET" ? nil : "")
        #expect(response.status == 400 && response.body == #"{"message":"Invalid path"}"#)
    }
}
