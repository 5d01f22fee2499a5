import GoCompat
import HTTPTransport

/// The outcome of a call. See https://github.com/grpc/grpc/blob/master/doc/statuscodes.md.
package struct GRPCStatus: Error, Sendable {
    /// The codes that the transport itself uses. A responder may use any.
    package enum Code: Int {
        case ok = 0
        case invalidArgument = 3
        case deadlineExceeded = 4
        case resourceExhausted = 8
        case unimplemented = 12
        case internalError = 13
        case unavailable = 14
    }

    package static let ok = GRPCStatus(.ok, "")

    private let code: Int
    /// Clients distinguish etcd's errors by it.
    private let message: String

    private static let maxMessageBytes = 8 << 10
    private static let okTrailers: OutgoingHeaders = OutgoingHeaders(ok.fields)
    /// The head of a response that has messages.
    static let head: OutgoingHeaders = OutgoingHeaders(headFields(.ok))

    package init(code: Int, message: String) {
        self.code = code
        self.message = message
    }

    package init(_ code: Code, _ message: String) { self.init(code: code.rawValue, message: message) }

    var trailers: OutgoingHeaders { code == 0 && message.isEmpty ? Self.okTrailers : OutgoingHeaders(fields) }

    /// The head and the trailers in one block, for a call without a message. The HTTP status is 200 unless the request
    /// is no valid gRPC call.
    func wholeResponse(_ status: HTTPStatus = .ok) -> OutgoingHeaders {
        OutgoingHeaders(Self.headFields(status) + fields)
    }

    private var fields: HTTPFieldList {
        guard !message.isEmpty else { return [("grpc-status", String(code))] }
        let encoded = GoText.percentEncoded(message.utf8.prefix(Self.maxMessageBytes)) { byte in
            (0x20...0x7e).contains(byte) && byte != UInt8(ascii: "%")
        }
        return [("grpc-status", String(code)), ("grpc-message", encoded)]
    }

    private static func headFields(_ status: HTTPStatus) -> HTTPFieldList {
        [(":status", String(status.code)), ("content-type", "application/grpc")]
    }
}
