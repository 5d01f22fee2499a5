import GRPCTransport
import GoCompat
import HTTPTransport

/// A failed v3 call.
package enum V3CallError: Error, Equatable, CustomStringConvertible {
    /// The server's error: a gRPC status code, and the message by which etcd's clients identify the error.
    case rejected(code: Int, message: String)
    case deadlineExceeded
    /// No connection was established, so the request was not applied.
    case unreachable(String)
    /// The connection was lost, and the request may have been applied.
    case connectionLost(String)
    /// The endpoint does not speak gRPC, or its response is malformed.
    case invalidResponse(String)

    package static let unimplemented = 12
    private static let unavailable = 14
    private static let outOfServiceMessage = "there is no connection available"
    private static let learnerMessage = "etcdserver: rpc not supported for learner"

    /// Converts an error of the transport; nil for any other.
    init?(_ error: any Error, at endpoint: V3Endpoint) {
        switch error {
        case HTTPClientError.timedOut(.total, _): self = .deadlineExceeded
        case let error as HTTPClientError:
            self =
                error.isConnectFailure ? .unreachable(endpoint.url.explain(error)) : .connectionLost(error.description)
        case GRPCClient.Failure.status(let code, let message):
            self = .rejected(code: code, message: String(decoding: GoText.percentDecoded(message.utf8), as: UTF8.self))
        case let failure as GRPCClient.Failure:
            self = .invalidResponse(
                "\(endpoint.text): \(failure); check the scheme and the port, and that any proxy forwards HTTP/2")
        case is UndecodableResponse: self = .invalidResponse("\(endpoint.text) did not return a valid v3 API response")
        default: return nil
        }
    }

    /// Whether another member, or this one at a later time, may serve the call.
    package var isTransient: Bool {
        switch self {
        case .deadlineExceeded, .unreachable, .connectionLost: true
        case .rejected(let code, _): code == Self.unavailable || isFromLearner
        case .invalidResponse: false
        }
    }

    /// Whether a transient failure certainly came before the request was proposed, so that even a write may be sent
    /// again.
    var isUnprocessed: Bool {
        switch self {
        case .unreachable, .rejected(_, Self.outOfServiceMessage), .rejected(_, "etcdserver: no leader"): true
        default: isFromLearner
        }
    }

    /// Whether the server, or a proxy before it, has found the request or its response too large.
    package var isOversize: Bool {
        guard case .rejected(_, let message) = self else { return false }
        return message == "etcdserver: request is too large" || message.contains("larger than max")
    }

    package var hasTooManyOperations: Bool {
        if case .rejected(_, "etcdserver: too many operations in txn request") = self { true } else { false }
    }

    var isFromLearner: Bool { if case .rejected(_, Self.learnerMessage) = self { true } else { false } }

    /// Whether the request was rejected for its token, so that it may succeed after a new login.
    var isStaleToken: Bool { if case .rejected(_, let message) = self { Self.blamesToken(message) } else { false } }

    /// Whether the message says that the token has expired, is unknown to a restarted member, or precedes a change of
    /// the users.
    package static func blamesToken(_ message: String) -> Bool {
        ["invalid auth token", "user name is empty", "revision of auth store is old", "revision in header is old"]
            .contains {
                message.hasSuffix($0)
            }
    }

    package var description: String {
        switch self {
        case .rejected(_, let message) where message.hasPrefix("etcdserver: "): message
        case .rejected(Self.unavailable, Self.outOfServiceMessage):
            "the member is out of service; use another one, and GET /health on this one for the reason"
        case .rejected(let code, let message): "rpc error: code = \(Self.name(of: code)) desc = \(message)"
        case .deadlineExceeded: "context deadline exceeded"
        case .connectionLost(let reason): "rpc error: code = Unavailable desc = \(reason)"
        case .unreachable(let reason), .invalidResponse(let reason): reason
        }
    }

    /// The description without the control characters that a server may have sent.
    package var logLine: String {
        String(
            String.UnicodeScalarView(
                description.unicodeScalars.map { $0.properties.generalCategory == .control ? "?" : $0 }))
    }

    private static func name(of code: Int) -> String {
        let names = [
            "OK", "Canceled", "Unknown", "InvalidArgument", "DeadlineExceeded", "NotFound", "AlreadyExists",
            "PermissionDenied",
            "ResourceExhausted", "FailedPrecondition", "Aborted", "OutOfRange", "Unimplemented", "Internal",
            "Unavailable",
            "DataLoss", "Unauthenticated",
        ]
        return names.indices.contains(code) ? names[code] : "Code(\(code))"
    }
}

/// A valid gRPC response without the message that the method returns.
struct UndecodableResponse: Error {}
