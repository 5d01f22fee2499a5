import ClientAPI

/// The targets that speak HTTP/1.1 to the client port.
extension FuzzTarget {
    /// Input: the bytes of a connection. Covers heads, chunked bodies, paths, v2 queries and forms, and credentials.
    static let http1 = FuzzTarget(
        name: "http1", seeds: { HTTP1.seeds.map(bytes) }, run: { try HTTP1.isAccepted($0.splitInTwo) })

    /// Input: records of one byte that selects a route, and a request body. Covers the v3 gateway and the JSON of the
    /// v2 API.
    static let json = FuzzTarget(name: "json") {
        let v3 = ExampleCall.sequences.filter { $0.allSatisfy { ExampleCall.all[$0].path != nil } }.map { sequence in
            sequence.map { [UInt8(HTTP1.v2Bodies.count + $0)] + bytes(ExampleCall.all[$0].json) }
        }
        let v2 = HTTP1.v2Bodies.enumerated().map { [UInt8($0)] + bytes($1.body) }
        return (v3 + v2.map { [v2[0], $0] }).map(Records.join)
    } run: { input in
        let routes = HTTP1.jsonRoutes
        return try HTTP1.isAccepted(
            Records.split(input).map { record in
                let route = routes[Int(record.first ?? 0) % routes.count]
                return bytes(HTTP1.head(route, "application/json", length: record.dropFirst().count))
                    + record.dropFirst()
            })
    }

    /// Input: one byte that selects a row of `RouteTable`, and three records: the method, the rest of the target, and
    /// the body.
    static let routes = FuzzTarget(name: "routes") {
        RouteTable.rows.enumerated().flatMap { number, row in
            HTTP1.examples(for: row).map { [UInt8(number)] + Records.join([$0.method, $0.rest, $0.body].map(bytes)) }
        }
    } run: { input in
        let row = RouteTable.rows[Int(input.first ?? 0) % RouteTable.rows.count]
        let records = Records.split(Array(input.dropFirst())) + [[], []]
        let type = records[2].first == UInt8(ascii: "{") ? "application/json" : "application/x-www-form-urlencoded"
        let head = [
            records[0], bytes(" "), row.path, records[1], bytes(HTTP1.head("", type, length: records[2].count)),
        ]
        return try HTTP1.isAccepted([Array(head.joined()) + records[2]], awaitsResponse: true)
    }

    /// Input: one byte that selects a streaming method, and the bytes that follow the upgrade.
    static let webSocket = FuzzTarget(name: "websocket") {
        let watch = #"{"create_request":{"key":"YQ==","range_end":"AA==","start_revision":2,"watch_id":1}}"#
        let frames: [[[UInt8]]] = [
            [
                [0], HTTP1.frame(0x81, watch),
                HTTP1.frame(0x81, #"{"progress_request":{}}{"cancel_request":{"watch_id":1}}"#),
            ],
            [[0], HTTP1.frame(0x82, watch + watch), HTTP1.frame(0x8a, "pong"), HTTP1.frame(0x88, "")],
            [[1], HTTP1.frame(0x01, #"{"ID""#), HTTP1.frame(0x89, "ping"), HTTP1.frame(0x80, ":7}")],
            [[2], HTTP1.frame(0x81, #"{"name":"ZQ=="}"#)],
        ]
        return frames.map { Array($0.joined()) }
    } run: { input in
        let paths = ["watch", "lease/keepalive", "election/observe", "maintenance/snapshot"]
        let upgrade = bytes(HTTP1.upgrade(paths[Int(input.first ?? 0) % paths.count]))
        return try HTTP1.isAccepted([upgrade] + Array(input.dropFirst()).splitInTwo)
    }
}

private enum HTTP1 {
    static func isAccepted(_ chunks: [[UInt8]], awaitsResponse: Bool = false) throws -> Bool {
        let response = try FuzzedPort.exchange(chunks, awaitsResponse: awaitsResponse, with: FuzzedPort.client)
        let status = response.dropFirst("HTTP/1.1 ".utf8.count).first
        return status == UInt8(ascii: "1") || status == UInt8(ascii: "2")
    }

    static func head(_ route: String, _ type: String, length: Int) -> String {
        "\(route) HTTP/1.1\r\nHost: x\r\nContent-Type: \(type)\r\nContent-Length: \(length)\r\n\r\n"
    }

    static func upgrade(_ path: String) -> String {
        "GET /v3/\(path) HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
            + "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\r\n"
    }

    /// A WebSocket frame. The mask is zero, so that the fuzzer sees the text.
    static func frame(_ first: UInt8, _ text: String) -> [UInt8] {
        let count = text.utf8.count
        let length: [UInt8] = count < 126 ? [0x80 | UInt8(count)] : [0xfe] + UInt16(count).inBigEndian
        return [first] + length + [0, 0, 0, 0] + bytes(text)
    }

    static let v2Bodies: [(route: String, body: String)] = [
        (
            "PUT /v2/auth/roles/r",
            #"{"role":"r","permissions":{"kv":{"read":["/a*","\u00e4\ud83d\ude00"],"write":null}}}"#
        ),
        ("PUT /v2/auth/roles/r", #"{"role":"r","grant":{"kv":{"write":["/b"]}},"revoke":{"kv":{"read":["/a*"]}}}"#),
        ("PUT /v2/auth/users/u", #"{"user":"u","roles":["r"],"grant":[],"revoke":null,"other":[-1.5e3,true,{}]}"#),
        ("POST /v2/members", #"{"peerURLs":["http://10.0.0.1:2380","unix://a:1"]}"#),
        ("PUT /v2/members/ce2a822cea30bfca", #"{"peerURLs":["http://localhost:2380"]}"#),
        ("PUT /config/local/log", #"{"Level":"DEBUG"}"#),
    ]

    /// Valid requests. A new route for which the default is not one fails `CorpusTests` until it has a case here.
    static func examples(for row: RouteTable.Row) -> [(method: String, rest: String, body: String)] {
        let path = String(decoding: row.path, as: UTF8.self)
        switch path {
        case "/v2/keys": return [("GET", "/d?recursive=true", ""), ("PUT", "/a?prevIndex=4", "value=1&ttl=5")]
        case "/v2/members": return [("PUT", "/ce2a822cea30bfca", v2Bodies[4].body)]
        case "/v2/auth/roles": return [("PUT", "/r", v2Bodies[0].body)]
        case "/etclite/forget": return [("POST", "", "{}")]
        case "/etclite/upgrade": return [("POST", "", #"{"format":1}"#)]
        case "/config/local/log": return [("PUT", "", v2Bodies[5].body)]
        case "/v3/", "/v3beta/", "/v3alpha/": return [("POST", "kv/range", ExampleCall.all[0].json)]
        case _ where path.hasPrefix("/etclite/inspect/"):
            let query =
                #"{"key":"Lw==","rangeEnd":"AA==","cursor":"L2E=","index":2,"after":1,"upTo":4,"skip":0,"limit":2,"depth":1,"#
                + #""acceptsPacked":true,"#
                + #""actions":[1,9],"users":[""],"excluded":["L2I="]}"#
            return [("POST", "?serializable=true", query)]
        default: return row.methods.prefix(1).map { (String($0), "", "") }
        }
    }

    static let jsonRoutes = v2Bodies.map(\.route) + ExampleCall.all.map { "POST /v3/\($0.path ?? "kv/txn")" }

    private static func get(_ target: String, _ fields: String = "") -> String {
        "GET \(target) HTTP/1.1\r\nHost: x\r\n\(fields)\r\n"
    }

    private static func form(_ route: String, _ body: String) -> String {
        head(route, "application/x-www-form-urlencoded; charset=utf-8", length: body.utf8.count) + body
    }

    private static func post(_ path: String) -> String {
        let body = ExampleCall.all.first { $0.path == path }?.json ?? ""
        return head("POST /v3/\(path)", "application/json", length: body.utf8.count) + body
    }

    static let seeds: [String] = [
        get("/v2/keys/?recursive=true&sorted=true&quorum=true", "Origin: http://a\r\nAccept: */*\r\n"),
        get("/v2/keys/d?wait=true&waitIndex=4&recursive=true&stream=true"),
        form("PUT /v2/keys/a%20b?prevExist=false", "value=x%2By&ttl=10&noValueOnSuccess=true"),
        form("PUT /v2/keys/a?prevIndex=4", "ttl=5&refresh=true") + form("PUT /v2/keys/a", "prevValue=v&value=w"),
        form("POST /v2/keys/d", "value=1") + form("DELETE /v2/keys/d?dir=true&recursive=true", ""),
        "PUT /v2/keys/c HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n3;a=b\r\nval\r\n4\r\nue=1\r\n0\r\nA: b\r\n\r\n",
        "PUT /v2/keys/c?value=1 HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\nab",
        "HEAD http://x/v2/keys/a HTTP/1.0\r\nConnection: keep-alive\r\n\r\nOPTIONS * HTTP/1.1\r\nHost: x\r\n\r\n",
        get("/version") + get("/health?serializable=true&exclude=NOSPACE") + get("/readyz?verbose")
            + get("/a/../v2//keys"),
        get("/v2/members") + get("/v2/machines") + get("/v2/stats/self") + get("/v2/stats/store") + get("/debug/vars"),
        get("/v2/auth/enable") + get("/v2/auth/users", "Authorization: Basic cm9vdDpw\r\n")
            + get("/v2/auth/roles/root"),
        upgrade("watch"),
        ["auth/user/add", "auth/role/add", "auth/user/grant", "auth/enable"].map(post).joined()
            + "POST /v3/auth/user/list HTTP/1.1\r\nHost: x\r\nGrpc-Metadata-Hasleader: true\r\n"
            + "Authorization: eyJhbGciOiJIUzI1NiJ9.eyJ1c2VybmFtZSI6InJvb3QifQ.AAAA\r\n\r\n",
    ]
}
