import GoCompat
import NIOCore

/// Header fields in the order in which they are sent. Names are compared without regard to letter case.
package typealias HTTPFieldList = [(name: String, value: String)]

/// The request methods that the APIs use. `other` is any other valid token.
package enum HTTPVerb: Sendable {
    case get, head, put, post, delete, options, other

    init(method: String) {
        switch method {
        case "GET": self = .get
        case "HEAD": self = .head
        case "PUT": self = .put
        case "POST": self = .post
        case "DELETE": self = .delete
        case "OPTIONS": self = .options
        default: self = .other
        }
    }
}

/// One request with its whole body, whichever version of HTTP has carried it.
package struct HTTPRequest {
    package enum BodyState: Sendable {
        case none
        case complete
        /// The body exceeds `HTTPServerLimits.maxBodyBytes`; `body` is empty.
        case tooLarge
    }

    /// A class, because a request is passed by value many times.
    private final class Head {
        let method: String
        let target: String
        let fields: HTTPFieldList
        let bytes: Int

        init(method: String, target: String, fields: HTTPFieldList) {
            self.method = method
            self.target = target
            self.fields = fields
            bytes = fields.reduce(method.utf8.count + target.utf8.count) {
                $0 + MemoryLayout<HTTPFieldList.Element>.stride + $1.name.utf8.count + $1.value.utf8.count
            }
        }
    }

    package let verb: HTTPVerb
    package var body = ByteBuffer()
    package var bodyState = BodyState.none
    /// The client's address, such as `127.0.0.1:1234`; `@` for a Unix domain socket.
    package var remoteAddress: [UInt8] = []
    package var isEncrypted = false
    /// The common name of the verified client certificate; empty if there is none, none is required, or a web page sent
    /// the request. It may belong to a proxy.
    package var connectionCommonName: [UInt8] = []
    private let head: Head

    /// - Parameters:
    ///   - target: Not empty, in ASCII, and without whitespace or control characters.
    ///   - fields: Their values have no control characters except tabs.
    package init(method: String, target: String, fields: HTTPFieldList) {
        verb = HTTPVerb(method: method)
        head = Head(method: method, target: target, fields: fields)
    }

    package var method: String { head.method }

    /// The request target, such as `/v2/keys/a?wait=true`. Bytes beyond ASCII are percent-encoded.
    package var target: String { head.target }

    /// All header fields. To compare a value, use `values(of:)`.
    package var allFields: HTTPFieldList { head.fields }

    /// The memory of the decoded head. A byte that was escaped, or replaced as invalid UTF-8, has become three.
    var headBytes: Int { head.bytes }

    /// The common name that identifies the sender of this request. Empty for a forwarded request, whose certificate is
    /// the proxy's.
    package var commonName: [UInt8] {
        guard !connectionCommonName.isEmpty else { return [] }
        let isForwarded = ["x-forwarded-for", "forwarded", "via"].contains { !values(of: $0).isEmpty }
        return isForwarded ? [] : connectionCommonName
    }

    var isFromWebPage: Bool {
        value(of: .origin) != nil || value(of: .fetchSite).map { !$0.equalsIgnoringCase("none") } == true
    }

    /// Passes the bytes of `target` to `body`.
    package func withTarget<Value, Failure>(_ body: (Span<UInt8>) throws(Failure) -> Value) throws(Failure) -> Value {
        let bytes = head.target.utf8
        return try body(bytes.span)
    }

    /// Passes the first value of the field to `body`. Returns nil if the field is absent.
    package func withField<Value>(_ field: HTTPField, _ body: (Span<UInt8>) -> Value) -> Value? {
        guard let bytes = value(of: field)?.utf8 else { return nil }
        return body(bytes.span)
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

    /// The first value of the field; nil if it is absent.
    package func bytes(of field: HTTPField) -> [UInt8]? { value(of: field).map { Array($0.utf8) } }

    /// The values of all fields with this name, in any letter case. Bytes beyond ASCII are percent-encoded.
    package func values(of name: String) -> [String] {
        let name = name.lowercased()
        return head.fields.filter { $0.name.lowercased() == name }.map { String(escapingNonASCII: $0.value.utf8) }
    }

    /// The meaning of the `Expect` fields (RFC 9110 §10.1.1).
    package enum Expectation { case none, interimResponse, unsupported }

    package var expectation: Expectation {
        var expectation = Expectation.none
        for (name, value) in head.fields where name.equalsIgnoringCase("expect") && !value.isEmpty {
            guard value.equalsIgnoringCase("100-continue") else { return .unsupported }
            expectation = .interimResponse
        }
        return expectation
    }

    private func value(of field: HTTPField) -> String? { head.fields.first { field.isNamed($0.name) }?.value }
}

/// The header fields that responders look up for most requests.
package enum HTTPField: Sendable {
    case host, contentType, origin, authorization
    /// `Sec-Fetch-Site`, which browsers also send where they omit `Origin`. It is `none` if the user, not a page,
    /// asked.
    case fetchSite
    /// `Grpc-Metadata-hasleader`, which etcd's gRPC gateway forwards as metadata.
    case hasLeader
    /// `Grpc-Metadata-Token` or `Grpc-Metadata-Authorization`.
    case token
    /// `Grpc-Metadata-Client-Api-Version`.
    case clientAPIVersion

    fileprivate func isNamed(_ name: String) -> Bool {
        switch self {
        case .host: name.equalsIgnoringCase("host")
        case .contentType: name.equalsIgnoringCase("content-type")
        case .origin: name.equalsIgnoringCase("origin")
        case .authorization: name.equalsIgnoringCase("authorization")
        case .fetchSite: name.equalsIgnoringCase("sec-fetch-site")
        case .hasLeader: name.equalsIgnoringCase("grpc-metadata-hasleader")
        case .token:
            name.equalsIgnoringCase("grpc-metadata-token") || name.equalsIgnoringCase("grpc-metadata-authorization")
        case .clientAPIVersion: name.equalsIgnoringCase("grpc-metadata-client-api-version")
        }
    }
}

extension String {
    /// Compares ASCII letters without regard to their case.
    ///
    /// - Parameter text: In lower case.
    func equalsIgnoringCase(_ text: StaticString) -> Bool {
        let bytes = utf8
        return bytes.count == text.utf8CodeUnitCount && bytes.span.equalsIgnoringCase(text)
    }
}
