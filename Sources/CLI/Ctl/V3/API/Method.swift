extension V3 {
    /// A v3 API method: its gateway path and response schema.
    struct Method: Sendable {
        /// The path after `/v3/`.
        let path: String
        let response: MessageSchema
        /// True if the request is safe to retry.
        var isIdempotent = false

        static let range = Method(path: "kv/range", response: .range, isIdempotent: true)
        static let put = Method(path: "kv/put", response: .put)
        static let deleteRange = Method(path: "kv/deleterange", response: .deleteRange)
        static let transaction = Method(path: "kv/txn", response: .transaction)
        static let compact = Method(path: "kv/compaction", response: .headerOnly)
        static let watch = Method(path: "watch", response: .watch)

        static let leaseGrant = Method(path: "lease/grant", response: .leaseGrant)
        static let leaseRevoke = Method(path: "lease/revoke", response: .headerOnly)
        static let leaseKeepAlive = Method(path: "lease/keepalive", response: .leaseKeepAlive, isIdempotent: true)
        static let leaseTimeToLive = Method(path: "lease/timetolive", response: .leaseTimeToLive, isIdempotent: true)
        static let leases = Method(path: "lease/leases", response: .leases, isIdempotent: true)

        static let memberAdd = Method(path: "cluster/member/add", response: .memberAdded)
        static let memberList = Method(path: "cluster/member/list", response: .members, isIdempotent: true)

        /// - Parameter change: `remove`, `update` or `promote`.
        static func member(_ change: String) -> Method { Method(path: "cluster/member/" + change, response: .members) }

        static let alarm = Method(path: "maintenance/alarm", response: .alarms)
        static let status = Method(path: "maintenance/status", response: .status, isIdempotent: true)
        static let defragment = Method(path: "maintenance/defragment", response: .headerOnly)
        static let hashKV = Method(path: "maintenance/hashkv", response: .hash, isIdempotent: true)
        static let snapshot = Method(path: "maintenance/snapshot", response: .snapshot)
        static let moveLeader = Method(path: "maintenance/transfer-leadership", response: .headerOnly)

        static let authenticate = Method(path: "auth/authenticate", response: .token, isIdempotent: true)
        static let authStatus = Method(path: "auth/status", response: .authStatus, isIdempotent: true)

        /// An auth method that changes users or roles, such as `enable` or `user/add`.
        static func auth(_ path: String) -> Method { Method(path: "auth/" + path, response: .headerOnly) }
        /// A read-only auth method.
        static func auth(_ path: String, _ response: MessageSchema) -> Method {
            Method(path: "auth/" + path, response: response, isIdempotent: true)
        }
    }

    /// A failed v3 call.
    enum CallError: Error, Equatable, CustomStringConvertible {
        /// The server's error: a gRPC status code, and the message by which etcd's clients identify the error.
        case rejected(code: Int, message: String)
        case deadlineExceeded
        /// The connection was lost, and the request may have been applied.
        case connectionLost(String)
        /// The endpoint does not implement the v3 JSON gateway.
        case invalidResponse(String)

        static let unavailable = 14
        static let notFound = 5
        /// A member that returns this message has not processed the request, so it is safe to retry on another member.
        static let noConnectionMessage = "there is no connection available"

        var description: String {
            switch self {
            case .rejected(_, let message) where message.hasPrefix("etcdserver: "): message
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
