import EtcdProto
import FoundationEssentials
import GoCompat
import SwiftProtobuf

extension V3 {
    /// A lease that is kept alive, and that owns lock and election keys.
    struct Session: Sendable {
        let client: Client
        let lease: Int64
        private let seconds: Int64

        init(_ client: Client, seconds: Int64) async throws {
            self.client = client
            let response = try await client.call(.leaseGrant, .with { $0.ttl = seconds })
            lease = response.id
            self.seconds = max(response.ttl, 1)
        }

        /// Returns a third of a positive TTL. The TTL comes from the server, so it is clamped to etcd's maximum.
        static func renewalInterval(seconds: Int64) -> Duration { .milliseconds(min(seconds, 9_000_000_000) * 1000 / 3) }

        /// Renews the lease periodically. Returns only if the lease expires.
        func keepAlive() async throws {
            var lastRenewal = ContinuousClock.now
            while true {
                try await Task.sleep(for: Self.renewalInterval(seconds: seconds))
                do {
                    guard try await client.call(.leaseKeepAlive, .with { $0.id = lease }).ttl > 0 else { return }
                    lastRenewal = .now
                } catch is CallError {
                    if lastRenewal.duration(to: .now) > .seconds(seconds) { return }
                }
            }
        }

        /// Revokes the lease, which deletes its keys.
        func close() async throws { _ = try await client.call(.leaseRevoke, .with { $0.id = lease }) }

        /// Creates a key under `name/`, and waits until all keys created there before it are deleted.
        ///
        /// - Returns: The key, and the revision of the last response.
        /// - Throws: `CommandError` if the key was deleted during the wait.
        func acquire(_ name: String, value: [UInt8]) async throws -> (key: [UInt8], revision: Int64) {
            let prefix = Array("\(name)/".utf8)
            let key = prefix + Array(GoFormat.hex(UInt64(bitPattern: lease)).utf8)
            let isAbsent = Etcdserverpb_Compare.with {
                $0.key = Data(key)
                $0.target = .create
                $0.createRevision = 0
            }
            let put = Etcdserverpb_PutRequest.with {
                $0.key = Data(key)
                $0.value = Data(value)
                $0.lease = lease
            }
            var transaction = Etcdserverpb_TxnRequest()
            transaction.compare = [isAbsent]
            transaction.success = [.with { $0.requestPut = put }]
            let response = try await client.call(.transaction, transaction)
            guard response.succeeded else {
                throw CommandError(v3: "the key \(String(decoding: key, as: UTF8.self)) was created by another client")
            }
            let created = response.header.revision
            while true {
                // Watch only the immediate predecessor, so that each release wakes a single waiter.
                var request = KeyRange.prefix(prefix).rangeRequest
                request.maxCreateRevision = max(created, 0) - 1
                request.sortTarget = .create
                request.sortOrder = .descend
                request.limit = 1
                let earlier = try await client.call(.range, request)
                guard let predecessor = earlier.kvs.first else { break }
                var watch = Watch(
                    client: client, range: KeyRange(key: Array(predecessor.key)), revision: earlier.header.revision)
                try await watch.run { message in
                    !message.canceled && !message.events.contains { $0.type == .delete }
                }
            }
            // The lease may have ended during the wait, and `keepAlive` notices that only at the next renewal.
            let own = try await client.call(.range, KeyRange(key: key).rangeRequest)
            guard own.kvs.first?.createRevision == created else { throw CommandError(v3: "session expired") }
            return (key, own.header.revision)
        }
    }

    /// Returns the result of the first operation to finish, and cancels the others.
    static func race<Value: Sendable>(_ operations: (@Sendable () async throws -> Value)...) async throws -> Value {
        try await withThrowingTaskGroup(of: Value.self) { group in
            for operation in operations { group.addTask { try await operation() } }
            defer { group.cancelAll() }
            guard let value = try await group.next() else { throw CancellationError() }
            return value
        }
    }
}
