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
    private static let okTrailers: HTTPFieldList = [("grpc-status", "0")]

    package init(code: Int, message: String) {
        self.code = code
        self.message = message
    }

    package init(_ code: Code, _ message: String) { self.init(code: code.rawValue, message: message) }

    var trailers: HTTPFieldList {
        guard !message.isEmpty else { return code == 0 ? Self.okTrailers : [("grpc-status", String(code))] }
        let encoded = GoText.percentEncoded(message.utf8.prefix(Self.maxMessageBytes)) { byte in
            (0x20...0x7e).contains(byte) && byte != UInt8(ascii: "%")
        }
        return [("grpc-status", String(code)), ("grpc-message", encoded)]
    }

    /// The head of a response. The HTTP status is 200 unless the request is no valid gRPC call.
    static func head(_ status: HTTPStatus = .ok) -> HTTPFieldList {
        [(":status", String(status.code)), ("content-type", "application/grpc")]
    }
}
