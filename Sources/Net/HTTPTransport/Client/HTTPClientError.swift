/// The reason a request got no response. The descriptions follow Go's `net` and `net/http`, which users and scripts of
/// etcdctl know.
package enum HTTPClientError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The deadline that expired.
    package enum Phase: Equatable, Sendable {
        /// The connection was not established in time.
        case connect
        /// The response head did not arrive in time.
        case head
        /// The complete response did not arrive in time.
        case total
    }

    case malformedURL(String, reason: String)
    case unsupportedScheme(String)
    /// Connecting failed. `address` is empty if the name did not resolve; `reason` is the system's error.
    case connectFailed(address: String, reason: String)
    /// The TLS handshake failed; no part of the request was sent.
    case handshakeFailed(address: String, reason: String)
    case timedOut(Phase, address: String)
    /// The server closed the connection before the response was complete.
    case closedEarly(headReceived: Bool)
    /// The connection broke while it was in use.
    case connectionBroken(reason: String)
    /// The response is not HTTP/1.x or exceeds the parser's limits.
    case malformed(reason: String)
    case bodyTooLarge(maxBytes: Int)

    /// No byte of the request can have reached a server.
    package var isConnectFailure: Bool {
        switch self {
        case .connectFailed, .handshakeFailed, .timedOut(.connect, _), .malformedURL, .unsupportedScheme: true
        case .timedOut, .closedEarly, .connectionBroken, .malformed, .bodyTooLarge: false
        }
    }

    package var description: String {
        switch self {
        case .malformedURL(let url, let reason): "parse \"\(url)\": \(reason)"
        case .unsupportedScheme(let scheme): "unsupported protocol scheme \"\(scheme)\""
        case .connectFailed(let address, let reason): "dial tcp\(address.isEmpty ? "" : " " + address): \(reason)"
        case .handshakeFailed(_, let reason): reason
        case .timedOut(.connect, let address): "dial tcp \(address): i/o timeout"
        case .timedOut(.head, _): "net/http: timeout awaiting response headers"
        case .timedOut(.total, _): "context deadline exceeded"
        case .closedEarly(let headReceived): headReceived ? "unexpected EOF" : "EOF"
        case .connectionBroken(let reason): reason
        case .malformed(let reason): "net/http: HTTP/1.x transport connection broken: \(reason)"
        case .bodyTooLarge(let maxBytes): "response body is longer than \(maxBytes) bytes"
        }
    }
}
