import GoCompat
import HTTPTransport
import NIOCore
import NIOHTTP1

/// Filters header fields for forwarding: hop-by-hop fields do not pass a proxy (RFC 9110 §7.6.1).
enum ForwardedFields {
    private static let hopByHop: Set<String> = [
        "connection", "keep-alive", "proxy-authenticate", "proxy-authorization", "proxy-connection", "te", "trailer",
        "trailers",
        "transfer-encoding", "upgrade", "content-length", "expect",
    ]
    /// Response fields that the proxy sets itself. Browsers reject a response with duplicate CORS fields.
    private static let setByProxy: Set<String> = [
        "date", "access-control-allow-headers", "access-control-allow-methods", "access-control-allow-origin",
    ]

    /// The request head to send to a member.
    ///
    /// - Parameter via: The proxy's own `Via` value. It signals to the member that the connection's certificate is not
    ///   the client's.
    static func head(of request: HTTPRequest, bodyBytes: Int, via: String) -> HTTPRequestHead {
        let fields = request.allFields
        let connectionOptions = connectionOptions(in: fields.map { ($0.name, $0.value) })
        var headers = HTTPHeaders()
        var forwardedFor: [String] = []
        for (name, value) in fields {
            let lowercasedName = name.lowercased()
            if lowercasedName == "x-forwarded-for" {
                forwardedFor.append(value)
            } else if !hopByHop.contains(lowercasedName), !connectionOptions.contains(lowercasedName) {
                headers.add(name: name, value: value)
            }
        }
        // Also for a client of a unix socket: this field marks the request as forwarded.
        forwardedFor.append(address(of: request.remoteAddress) ?? "unknown")
        headers.add(name: "X-Forwarded-For", value: forwardedFor.joined(separator: ", "))
        headers.add(name: "Via", value: via)
        switch request.verb {
        case .get, .head, .delete, .options:
            if bodyBytes > 0 { headers.add(name: "Content-Length", value: String(bodyBytes)) }
        case .put, .post, .other: headers.add(name: "Content-Length", value: String(bodyBytes))
        }
        return HTTPRequestHead(
            version: .http1_1, method: HTTPMethod(rawValue: request.method), uri: target(of: request), headers: headers)
    }

    /// The request target, with bytes that RFC 3986 §2 does not allow percent-encoded. etcd accepts such bytes and
    /// treats them like their escapes.
    private static func target(of request: HTTPRequest) -> String {
        request.withTarget { bytes in
            bytes.withUnsafeBufferPointer { target in
                GoText.percentEncoded(target) { $0 > 0x20 && $0 < 0x7f && !"\"<>\\^`{|}".utf8.contains($0) }
            }
        }
    }

    /// The response fields that are forwarded to the client.
    static func responseFields(_ headers: HTTPHeaders) -> HTTPFieldList {
        let omitted = hopByHop.union(setByProxy).union(connectionOptions(in: headers.map { ($0.name, $0.value) }))
        return headers.filter { name, value in
            // Defence in depth: the response parser should already reject line breaks in values.
            !omitted.contains(name.lowercased()) && !value.utf8.contains { $0 == 10 || $0 == 13 || $0 == 0 }
        }
    }

    /// The fields listed in `Connection`, which are also hop-by-hop.
    private static func connectionOptions(in fields: [(String, String)]) -> Set<String> {
        var names: Set<String> = []
        for (name, value) in fields where name.lowercased() == "connection" {
            let words = String(escapingNonASCII: value.utf8).split(separator: ",")
            for word in words { names.insert(word.filter { $0 != " " && $0 != "\t" }.lowercased()) }
        }
        // A client must not be able to strip these, or the member could attribute the request to another client.
        names.subtract(["host", "authorization", "content-type", "origin", "via", "x-forwarded-for"])
        return names
    }

    /// The address in `127.0.0.1:1234` or `[::1]:1234` without the port; nil for a Unix socket client.
    private static func address(of client: [UInt8]) -> String? {
        guard let colon = client.lastIndex(of: UInt8(ascii: ":")) else { return nil }
        return String(
            decoding: client[..<colon].filter { $0 != UInt8(ascii: "[") && $0 != UInt8(ascii: "]") }, as: UTF8.self)
    }
}
