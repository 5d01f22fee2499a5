import HTTPTransport

/// The request headers of an HTTP/2 stream, checked against the rules of RFC 9113 §8.2 and §8.3.
struct StreamHead {
    private(set) var method = ""
    private(set) var path = ""
    private(set) var isGRPC = false
    let block: HeaderBlock

    var hasBody: Bool { !block.endsStream }

    /// Nil if the request is malformed. As in grpc-go, it needs no `:authority`.
    ///
    /// - Parameter usualPath: Takes the place of an equal path, which spares an allocation and later comparisons.
    init?(_ block: HeaderBlock, usualPath: String = "") {
        self.block = block
        var hasScheme = false
        var hasAuthority = false
        var hasOrdinaryField = false
        let isValid = block.allSatisfy { name, value in
            guard name.hasPrefix(":") else {
                hasOrdinaryField = true
                return accepts(name, value)
            }
            switch name {
            case ":method" where method.isEmpty: method = value.string
            case ":scheme" where !hasScheme: hasScheme = !value.bytes.isEmpty
            case ":path" where path.isEmpty: path = value.equals(usualPath) ? usualPath : value.string
            case ":authority" where !hasAuthority: hasAuthority = true
            default: return false
            }
            return !hasOrdinaryField
        }
        guard isValid, hasScheme, !method.isEmpty, !path.isEmpty else { return nil }
    }

    private mutating func accepts(_ name: HeaderBlock.Text, _ value: HeaderBlock.Text) -> Bool {
        switch name {
        case "content-type":
            // A message format or parameters may follow.
            isGRPC =
                "application/grpc" ~= value || value.hasPrefix("application/grpc+")
                || value.hasPrefix("application/grpc;")
            return true
        case "te": return "trailers" ~= value
        // These belong to an HTTP/1.1 connection.
        case "connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade": return false
        default: return true
        }
    }
}

/// The head of a request that is no gRPC call, and whose responder gets all fields.
struct PlainHead {
    let method: String
    let path: String
    let authority: String?
    /// Without the pseudo-headers.
    let fields: ArraySlice<(name: String, value: String)>
    /// The memory of all fields, in which an escaped byte takes three.
    let bytes: Int
    let hasBody: Bool

    init(_ head: StreamHead) {
        let all = head.block.fields
        method = head.method
        path = head.path
        authority = all.first { $0.name == ":authority" }?.value
        fields = all.drop { $0.name.utf8.first == UInt8(ascii: ":") }
        bytes = all.reduce(0) { $0 + MemoryLayout.stride(ofValue: $1) + $1.name.utf8.count + $1.value.utf8.count }
        hasBody = head.hasBody
    }
}
