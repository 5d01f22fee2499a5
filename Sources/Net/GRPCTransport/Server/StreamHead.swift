import HTTPTransport

/// The request headers of an HTTP/2 stream, checked against the rules of RFC 9113 §8.2 and §8.3.
struct StreamHead {
    private(set) var method = ""
    private(set) var path = ""
    private(set) var authority: String?
    private(set) var isGRPC = false
    /// Without the pseudo-headers.
    private(set) var fields: ArraySlice<(name: String, value: String)>
    /// See `HTTP2Session.HeaderBlock`.
    let bytes: Int
    let hasBody: Bool

    /// Nil if the request is malformed. As in grpc-go, it needs no `:authority`.
    init?(_ block: HTTP2Session.HeaderBlock) {
        fields = block.fields[...]
        bytes = block.bytes
        hasBody = !block.endsStream
        var scheme = ""
        while let (name, value) = fields.first, Self.isPseudoHeader(name) {
            switch name {
            case ":method" where method.isEmpty: method = value
            case ":scheme" where scheme.isEmpty: scheme = value
            case ":path" where path.isEmpty: path = value
            case ":authority" where authority == nil: authority = value
            default: return nil
            }
            fields = fields.dropFirst()
        }
        guard !method.isEmpty, !scheme.isEmpty, !path.isEmpty else { return nil }
        for (name, value) in fields {
            switch name {
            case "content-type": isGRPC = Self.isGRPC(contentType: value)
            case "te": if value != "trailers" { return nil }
            // These belong to an HTTP/1.1 connection.
            case "connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade": return nil
            default: if Self.isPseudoHeader(name) { return nil }
            }
        }
    }

    private static func isPseudoHeader(_ name: String) -> Bool { name.utf8.first == UInt8(ascii: ":") }

    /// Matches `application/grpc`, optionally followed by a message format or parameters.
    private static func isGRPC(contentType type: String) -> Bool {
        type == "application/grpc" || type.hasPrefix("application/grpc+") || type.hasPrefix("application/grpc;")
    }
}
