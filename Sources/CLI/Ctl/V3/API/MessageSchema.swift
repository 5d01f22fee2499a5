extension V3 {
    /// The field names, numbers and types of the messages that the client reads (etcd's rpc.proto, kv.proto and auth.proto).
    enum MessageSchema: Sendable {
        case header, keyValue, event, range, put, deleteRange, transaction, responseOp, watch
        case leaseGrant, leaseKeepAlive, leaseTimeToLive, leases, leaseStatus
        case member, memberAdded, members, alarm, alarms, status, hash, snapshot
        case token, userDetail, users, roles, permission, roleDetail, authStatus
        /// A response that has only a header.
        case headerOnly

        enum Kind: Sendable {
            case int, unsigned, bool, text, bytes
            /// An enum, with the gateway's names indexed by number.
            case enumeration([String])
            case message(MessageSchema)
        }

        struct Field: Sendable {
            let number: Int
            let name: String
            let kind: Kind
            var isRepeated = false

            init(_ number: Int, _ name: String, _ kind: Kind) {
                self.number = number
                self.name = name
                self.kind = kind
            }

            static func list(_ number: Int, _ name: String, _ kind: Kind) -> Field {
                var field = Field(number, name, kind)
                field.isRepeated = true
                return field
            }
        }

        var fields: [Field] { Self.table[self] ?? [] }

        private static let headerField = Field(1, "header", .message(.header))

        private static let table: [MessageSchema: [Field]] = [
            .header: [
                Field(1, "cluster_id", .unsigned), Field(2, "member_id", .unsigned), Field(3, "revision", .int),
                Field(4, "raft_term", .unsigned),
            ],
            .keyValue: [
                Field(1, "key", .bytes), Field(2, "create_revision", .int), Field(3, "mod_revision", .int),
                Field(4, "version", .int),
                Field(5, "value", .bytes), Field(6, "lease", .int),
            ],
            .event: [
                Field(1, "type", .enumeration(["PUT", "DELETE"])), Field(2, "kv", .message(.keyValue)),
                Field(3, "prev_kv", .message(.keyValue)),
            ],
            .range: [headerField, .list(2, "kvs", .message(.keyValue)), Field(3, "more", .bool), Field(4, "count", .int)],
            .put: [headerField, Field(2, "prev_kv", .message(.keyValue))],
            .deleteRange: [headerField, Field(2, "deleted", .int), .list(3, "prev_kvs", .message(.keyValue))],
            .transaction: [headerField, Field(2, "succeeded", .bool), .list(3, "responses", .message(.responseOp))],
            .responseOp: [
                Field(1, "response_range", .message(.range)), Field(2, "response_put", .message(.put)),
                Field(3, "response_delete_range", .message(.deleteRange)), Field(4, "response_txn", .message(.transaction)),
            ],
            .watch: [
                headerField, Field(2, "watch_id", .int), Field(3, "created", .bool), Field(4, "canceled", .bool),
                Field(5, "compact_revision", .int),
                Field(6, "cancel_reason", .text), Field(7, "fragment", .bool), .list(11, "events", .message(.event)),
            ],
            .leaseGrant: [headerField, Field(2, "ID", .int), Field(3, "TTL", .int), Field(4, "error", .text)],
            .leaseKeepAlive: [headerField, Field(2, "ID", .int), Field(3, "TTL", .int)],
            .leaseTimeToLive: [
                headerField, Field(2, "ID", .int), Field(3, "TTL", .int), Field(4, "grantedTTL", .int), .list(5, "keys", .bytes),
            ],
            .leases: [headerField, .list(2, "leases", .message(.leaseStatus))],
            .leaseStatus: [Field(1, "ID", .int)],
            .member: [
                Field(1, "ID", .unsigned), Field(2, "name", .text), .list(3, "peerURLs", .text), .list(4, "clientURLs", .text),
                Field(5, "isLearner", .bool),
            ],
            .memberAdded: [headerField, Field(2, "member", .message(.member)), .list(3, "members", .message(.member))],
            .members: [headerField, .list(2, "members", .message(.member))],
            .alarm: [Field(1, "memberID", .unsigned), Field(2, "alarm", .enumeration(["NONE", "NOSPACE", "CORRUPT"]))],
            .alarms: [headerField, .list(2, "alarms", .message(.alarm))],
            .status: [
                headerField, Field(2, "version", .text), Field(3, "dbSize", .int), Field(4, "leader", .unsigned),
                Field(5, "raftIndex", .unsigned),
                Field(6, "raftTerm", .unsigned), Field(7, "raftAppliedIndex", .unsigned), .list(8, "errors", .text),
                Field(9, "dbSizeInUse", .int),
                Field(10, "isLearner", .bool),
            ],
            .hash: [headerField, Field(2, "hash", .unsigned), Field(3, "compact_revision", .int)],
            .snapshot: [headerField, Field(2, "remaining_bytes", .unsigned), Field(3, "blob", .bytes)],
            .token: [headerField, Field(2, "token", .text)],
            .userDetail: [headerField, .list(2, "roles", .text)],
            .users: [headerField, .list(2, "users", .text)],
            .roles: [headerField, .list(2, "roles", .text)],
            .permission: [
                Field(1, "permType", .enumeration(["READ", "WRITE", "READWRITE"])), Field(2, "key", .bytes),
                Field(3, "range_end", .bytes),
            ],
            .roleDetail: [headerField, .list(2, "perm", .message(.permission))],
            .authStatus: [headerField, Field(2, "enabled", .bool), Field(3, "authRevision", .unsigned)],
            .headerOnly: [headerField],
        ]
    }
}
