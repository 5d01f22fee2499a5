import GoCompat
import NIOCore

/// The request methods that the APIs use. `other` is any other valid token.
package enum HTTPVerb: Sendable {
    case get, head, put, post, delete, options, other
}

/// One request with its whole body.
///
/// The bytes are slices of the socket's read buffer and are copied only on demand.
package struct HTTPRequest {
    package enum BodyState: Sendable {
        case none
        case complete
        /// The body exceeds `HTTPServerLimits.maxBodyBytes`; `body` is empty.
        case tooLarge
    }

    package let verb: HTTPVerb
    package let isKeepAlive: Bool
    package var body = ByteBuffer()
    package var bodyState = BodyState.none
    /// The client's address, such as `127.0.0.1:1234`; `@` for a Unix domain socket.
    package var remoteAddress: [UInt8] = []
    package var isEncrypted = false
    /// The common name of the verified client certificate; empty if there is none, none is required, or a web page sent the
    /// request. It may belong to a proxy.
    package var connectionCommonName: [UInt8] = []

    /// The common name that identifies the sender of this request. Empty for a forwarded request, whose certificate is the proxy's.
    package var commonName: [UInt8] {
        guard !connectionCommonName.isEmpty else { return [] }
        return allFields.contains { ["x-forwarded-for", "forwarded", "via"].contains($0.name.lowercased()) }
            ? [] : connectionCommonName
    }

    /// A class, because a request is passed by value many times.
    let head: Head

    final class Head {
        /// The offsets in `fields` are relative to the reader index.
        let bytes: ByteBuffer
        let fields: HeadFields

        init(_ bytes: ByteBuffer, _ fields: HeadFields) {
            self.bytes = bytes
            self.fields = fields
        }
    }

    init(verb: HTTPVerb, isKeepAlive: Bool, head: ByteBuffer, fields: HeadFields) {
        self.verb = verb
        self.isKeepAlive = isKeepAlive
        self.head = Head(head, fields)
    }

    /// The size of the head and the body.
    package var byteCount: Int { head.bytes.readableBytes + body.readableBytes }

    /// The request target as received, such as `/v2/keys/a?wait=true`. It is never empty and has no whitespace or control
    /// characters.
    package func withTarget<Value, Failure>(_ body: (Span<UInt8>) throws(Failure) -> Value) throws(Failure) -> Value {
        let bytes = head.bytes
        return try body(bytes.readableBytesUInt8Span.extracting(head.fields.target))
    }

    /// Passes the first value of the field, without surrounding whitespace, to `body`. Returns nil if the field is absent.
    package func withField<Value>(_ field: HTTPField, _ body: (Span<UInt8>) -> Value) -> Value? {
        guard let range = head.fields[field] else { return nil }
        let bytes = head.bytes
        return body(bytes.readableBytesUInt8Span.extracting(range))
    }

    /// Whether the first value of the field equals `value`. The comparison takes constant time for equal lengths.
    package func has(_ field: HTTPField, _ value: [UInt8]) -> Bool {
        withField(field) { span in
            guard span.count == value.count else { return false }
            var difference: UInt8 = 0
            for index in span.indices { difference |= span[index] ^ value[index] }
            return difference == 0
        } ?? false
    }

    var isFromWebPage: Bool { head.fields[.origin] != nil || withField(.fetchSite) { !$0.equalsIgnoringCase("none") } == true }

    package func bytes(of field: HTTPField) -> [UInt8]? {
        withField(field) { span in span.withUnsafeBufferPointer { Array($0) } }
    }
}

/// The request head as received, for forwarding. The parser has ensured that it has no folded lines and no control characters
/// except tabs.
extension HTTPRequest {
    package var method: String {
        String(decoding: head.bytes.readableBytesView.prefix { $0 != UInt8(ascii: " ") }, as: UTF8.self)
    }

    /// Bytes beyond ASCII are percent-encoded.
    package var target: String { withTarget { target in target.withUnsafeBufferPointer { String(escapingNonASCII: $0) } } }

    /// The values of all fields with this name, in any letter case. Bytes beyond ASCII are percent-encoded.
    package func values(of name: String) -> [String] {
        allFields.filter { $0.name.lowercased() == name.lowercased() }.map { String(escapingNonASCII: $0.value.utf8) }
    }

    /// All header fields in order, without whitespace around the values. To compare a value, use `values(of:)`.
    package var allFields: [(name: String, value: String)] {
        head.bytes.readableBytesView.split(separator: UInt8(ascii: "\n")).dropFirst().compactMap { line in
            guard let colon = line.firstIndex(of: UInt8(ascii: ":")) else { return nil }
            var value = line[line.index(after: colon)...]
            while let first = value.first, Token.isBlank(first) { value.removeFirst() }
            while let last = value.last, Token.isBlank(last) || last == UInt8(ascii: "\r") { value.removeLast() }
            return (String(decoding: line[..<colon], as: UTF8.self), String(decoding: value, as: UTF8.self))
        }
    }
}

/// The header fields that responders can look up. The parser records the positions of only these.
package enum HTTPField: Int, Sendable {
    case host, contentType, origin, authorization
    /// `Sec-Fetch-Site`, which browsers also send where they omit `Origin`. It is `none` if the user, not a page, asked.
    case fetchSite
    /// `Grpc-Metadata-hasleader`, which etcd's gRPC gateway forwards as metadata.
    case hasLeader
    /// `Grpc-Metadata-Token` or `Grpc-Metadata-Authorization`.
    case token
    /// `Grpc-Metadata-Client-Api-Version`.
    case clientAPIVersion
}

/// The positions of the target and the known fields, as offsets from the start of the head.
struct HeadFields {
    var target = 0..<0
    /// One element for each `HTTPField`.
    private var ranges = InlineArray<8, Range<Int>?>(repeating: nil)

    subscript(field: HTTPField) -> Range<Int>? { ranges[field.rawValue] }

    /// Only the first occurrence of a field counts.
    mutating func record(_ field: HTTPField, at range: Range<Int>) {
        if self[field] == nil { ranges[field.rawValue] = range }
    }
}
