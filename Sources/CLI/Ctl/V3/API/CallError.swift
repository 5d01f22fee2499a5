extension V3 {
    /// A failed v3 call.
    package enum CallError: Error, Equatable, CustomStringConvertible {
        /// The server's error: a gRPC status code, and the message by which etcd's clients identify the error.
        case rejected(code: Int, message: String)
        case deadlineExceeded
        /// The connection was lost, and the request may have been applied.
        case connectionLost(String)
        /// The endpoint does not speak gRPC, or its response is malformed.
        case invalidResponse(String)

        static let unavailable = 14
        static let unimplemented = 12
        /// A member that returns this message has not processed the request, so it is safe to retry on another member.
        static let noConnectionMessage = "there is no connection available"

        package var description: String {
            switch self {
            case .rejected(_, let message) where message.hasPrefix("etcdserver: "): message
            case .rejected(Self.unavailable, Self.noConnectionMessage):
                "the member is out of service; use another one, and GET /health on this one for the reason"
            case .rejected(let code, let message): "rpc error: code = \(Self.name(of: code)) desc = \(message)"
            case .deadlineExceeded: "context deadline exceeded"
            case .connectionLost(let reason): "rpc error: code = Unavailable desc = \(reason)"
            case .invalidResponse(let reason): reason
            }
        }

        private static func name(of code: Int) -> String {
            let names = [
                "OK", "Canceled", "Unknown", "InvalidArgument", "DeadlineExceeded", "NotFound", "AlreadyExists",
                "PermissionDenied",
                "ResourceExhausted", "FailedPrecondition", "Aborted", "OutOfRange", "Unimplemented", "Internal", "Unavailable",
                "DataLoss",
                "Unauthenticated",
            ]
            return names.indices.contains(code) ? names[code] : "Code(\(code))"
        }
    }
}
