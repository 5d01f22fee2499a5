/// A v2 request that got no usable response from any endpoint.
enum ClusterError: Error, Equatable, CustomStringConvertible {
    /// The failure at one endpoint.
    struct Attempt: Error, Equatable {
        let text: String
        /// True if the endpoint was unreachable. Determines the exit status of a failed sync.
        var isConnectionError = false
        /// True if the endpoint accepted the connection, but sent no HTTP response.
        var wasDropped: Bool = false
    }

    /// Every endpoint failed.
    case unavailable([Attempt])
    /// A request that must not be retried failed at one endpoint.
    case notRetried(Attempt)
    case deadlineExceeded
    case noEndpoints

    var isConnectionError: Bool {
        switch self {
        case .unavailable(let attempts): attempts.allSatisfy(\.isConnectionError)
        case .notRetried(let attempt): attempt.isConnectionError
        case .deadlineExceeded: true
        case .noEndpoints: false
        }
    }

    var description: String {
        switch self {
        case .unavailable(let attempts):
            "client: etcd cluster is unavailable or misconfigured"
                + attempts.enumerated().map { "; error #\($0): \($1.text)\n" }.joined()
        case .notRetried(let attempt): attempt.text
        case .deadlineExceeded: "context deadline exceeded"
        case .noEndpoints: "client: no endpoints available"
        }
    }

    /// The attempts, one per line, as etcdctl repeats them below its error line.
    var detail: String? {
        guard case .unavailable(let attempts) = self else { return nil }
        return attempts.enumerated().map { "error #\($0): \($1.text)\n" }.joined()
    }
}

/// An error response, or a response that cannot be decoded.
package enum UnexpectedResponse: Error, Equatable, CustomStringConvertible {
    /// etcd's v2 error object.
    case etcdError(code: Int, message: String, cause: String, index: UInt64)
    /// A rejection with the server's message.
    case serverMessage(String)
    case unexpectedStatus(Int)
    case emptyBody
    case invalidJSON

    package var description: String {
        switch self {
        case .etcdError(let code, let message, let cause, let index): "\(code): \(message) (\(cause)) [\(index)]"
        case .serverMessage(let reason): reason
        case .unexpectedStatus(let status): "unexpected status code \(status)"
        case .emptyBody: "client: response body is empty"
        case .invalidJSON:
            "client: response is invalid json. The endpoint is probably not valid etcd cluster endpoint"
        }
    }
}

extension Error {
    /// Whether a v2 request has failed at an endpoint, so that another one, or a later attempt, may succeed.
    package var isV2Outage: Bool {
        switch self as? ClusterError {
        case .unavailable, .notRetried: true
        case .deadlineExceeded, .noEndpoints, nil: false
        }
    }

    /// Whether a v2 request has found no endpoint that speaks HTTP/1.1, and one that drops it, as a port for gRPC does.
    package var isV2Unanswered: Bool {
        guard case .unavailable(let attempts) = self as? ClusterError else { return false }
        return attempts.contains(where: \.wasDropped) && attempts.allSatisfy { $0.wasDropped || $0.isConnectionError }
    }
}
