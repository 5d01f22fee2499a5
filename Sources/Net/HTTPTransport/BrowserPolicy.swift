/// Access control for browsers: CORS and the allowlist for the `Host` header.
package struct BrowserPolicy {
    /// Nil allows every origin.
    private let origins: [[UInt8]]?
    /// In lower case. Nil allows every host.
    private let hosts: [[UInt8]]?
    private let anyOriginFields = Self.corsFields(origin: "*")

    /// - Parameters:
    ///   - list: The allowed origins; `*` or an empty list allows all.
    ///   - names: The allowed hosts; `*` or an empty list allows all.
    package init(origins list: [String], hosts names: [String]) {
        origins = list.isEmpty || list.contains("*") ? nil : list.map { Self.withoutDefaultPort(Array($0.utf8)) }
        hosts = names.isEmpty || names.contains("*") ? nil : names.map { Array($0.lowercased().utf8) }
    }

    /// The CORS header fields for this request; empty if its origin is not allowed.
    package func fields(for request: HTTPRequest) -> HTTPFieldList {
        guard let origins else { return anyOriginFields }
        guard let origin = request.bytes(of: .origin), origins.contains(Self.withoutDefaultPort(origin)) else {
            return []
        }
        return Self.corsFields(origin: String(decoding: origin, as: UTF8.self))
    }

    /// Whether the request has no origin, a listed one, or that of the server itself, which WebSocket libraries send by
    /// default.
    package func allowsOrigin(of request: HTTPRequest) -> Bool {
        guard let origins, let origin = request.bytes(of: .origin) else { return true }
        let own = Array((request.isEncrypted ? "https://" : "http://").utf8) + (request.bytes(of: .host) ?? [])
        return origin == own || origins.contains(Self.withoutDefaultPort(origin))
    }

    /// Returns the request's host if it is not allowed, otherwise nil. Requests over TLS are always allowed.
    package func disallowedHost(in request: HTTPRequest) -> [UInt8]? {
        guard let hosts, !request.isEncrypted else { return nil }
        let name = Self.withoutPort(request.bytes(of: .host) ?? [])
        return hosts.contains(name.map(Token.lowercased)) ? nil : name
    }

    private static func corsFields(origin: String) -> HTTPFieldList {
        [
            ("Access-Control-Allow-Headers", "accept, content-type, authorization"),
            ("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE"),
            ("Access-Control-Allow-Origin", origin),
        ]
    }

    /// Browsers omit the default port from an origin, while etcd's `--cors` required a port.
    private static func withoutDefaultPort(_ origin: [UInt8]) -> [UInt8] {
        for (scheme, port) in [("http://", ":80"), ("https://", ":443")]
        where origin.starts(with: scheme.utf8) && origin.suffix(port.utf8.count).elementsEqual(port.utf8) {
            return Array(origin.dropLast(port.utf8.count))
        }
        return origin
    }

    /// `[::1]:2379` is `::1`, `a.example:80` is `a.example`.
    private static func withoutPort(_ host: [UInt8]) -> [UInt8] {
        if host.first == UInt8(ascii: "["), let end = host.firstIndex(of: UInt8(ascii: "]")) {
            return Array(host[1..<end])
        }
        guard let colon = host.lastIndex(of: UInt8(ascii: ":")) else { return host }
        return Array(host[..<colon])
    }
}
