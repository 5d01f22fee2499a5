import EtcdProto
import FoundationEssentials
import GoCompat
import SwiftProtobuf

extension V3 {
    /// A lease that is kept alive, and that owns a key in the queue of a lock or an election.
    struct Session: Sendable {
        /// The lease has ended or could not be renewed in time, or its key was deleted.
        struct Expired: Error, CustomStringConvertible {
            /// The reason why the lease could not be renewed.
            var failure: CallError?

            var description: String {
                "session expired" + (failure.map { ": its lease was not renewed in time (\($0))" } ?? "")
            }
        }

        /// The session's place in a queue.
        private struct Claim: Sendable {
            let prefix: [UInt8]
            let key: [UInt8]
            let created: Int64
        }

        private static let retryDelay = Duration.seconds(1)

        private let client: Client
        private let lease: Int64
        private let seconds: Int64
        /// The time before the request that last gave the lease its whole TTL.
        private var requestedAt = ContinuousClock.now

        init(_ client: Client, seconds: Int64) async throws {
            self.client = client
            let response = try await client.call(.leaseGrant, .with { $0.ttl = seconds })
            lease = response.id
            self.seconds = response.ttl
            // The grant may have waited for an election, and so seem to have used up a short TTL.
            guard requestedAt.duration(to: .now) > .seconds(self.seconds) / 3 else { return }
            requestedAt = .now
            guard try await client.call(.leaseKeepAlive, .with { $0.id = response.id }).ttl > 0 else { throw Expired() }
        }

        /// Creates a key under `name/`, waits until all keys created there before it are deleted, and runs `body`. Then
        /// revokes the lease, which deletes the key.
        ///
        /// - Parameter body: Receives the key and its state. It is cancelled as soon as the session expires.
        /// - Throws: `Expired`, `CallError`, the error of `body`, or `CommandError` after an interrupt during the wait.
        func withTurn(
            in name: [UInt8], value: [UInt8] = [], context: ControlContext,
            _ body: @escaping @Sendable ([UInt8], Etcdserverpb_RangeResponse) async throws -> Void
        ) async throws {
            @Sendable func queueAndRun() async throws {
                let claim = try await context.unlessInterrupted { try await enqueue(name, value: value) }
                try await V3.race(
                    { try await requireKey(of: claim) },
                    { try await body(claim.key, context.unlessInterrupted { try await waitForTurn(of: claim) }) })
            }
            do {
                try await V3.race(keepAlive, queueAndRun)
            } catch let error where !(error is Expired) {
                // If this fails too, the lease expires.
                try? await close(within: client.callTimeout)
                throw error
            }
            // The work is done, so an outage should not make the command fail while the lease lasts.
            try await close(within: max(client.callTimeout, min(.seconds(seconds), Client.noTimeout)))
        }

        /// Ends only with an error.
        @Sendable private func keepAlive() async throws {
            do { try await client.keepAlive(lease: lease, seconds: seconds, since: requestedAt) } catch let failure
                as CallError
            {
                throw Expired(failure: failure)
            }
            throw Expired()
        }

        /// Revokes the lease. Unlike other writes, that is repeated, because no other client uses this lease.
        private func close(within timeout: Duration) async throws {
            let deadline = ContinuousClock.now + timeout
            var isRepeated = false
            while true {
                do {
                    let timeout = min(client.callTimeout, deadline - .now)
                    _ = try await client.call(.leaseRevoke, .with { $0.id = lease }, timeout: timeout)
                    return
                } catch CallError.rejected(_, let message) where isRepeated && message.hasSuffix("lease not found") {
                    return
                } catch let failure as CallError where failure.isTransient && .now + Self.retryDelay < deadline {
                    isRepeated = true
                    try await Task.sleep(for: Self.retryDelay)
                }
            }
        }

        private func enqueue(_ name: [UInt8], value: [UInt8]) async throws -> Claim {
            let prefix = name + [UInt8(ascii: "/")]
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
            return Claim(prefix: prefix, key: key, created: response.header.revision)
        }

        /// Outlasts an outage for as long as the lease does. Returns the state of the key.
        private func waitForTurn(of claim: Claim) async throws -> Etcdserverpb_RangeResponse {
            while true {
                // Watch only the immediate predecessor, so that each release wakes a single waiter.
                var request = KeyRange.prefix(claim.prefix).rangeRequest
                request.maxCreateRevision = max(claim.created, 0) - 1
                request.sortTarget = .create
                request.sortOrder = .descend
                request.limit = 1
                let earlier = try await client.call(.range, request, timeout: Client.noTimeout)
                // The session's own key may be gone too, before its watch has said so.
                guard let predecessor = earlier.kvs.first else { return try await readKey(of: claim) }
                _ = try await waitForDeletion(of: Array(predecessor.key), after: earlier.header.revision)
            }
        }

        /// Throws `Expired` when the key is deleted. A renewal would show a revoked lease only up to a third of the TTL
        /// later.
        private func requireKey(of claim: Claim) async throws {
            var revision = claim.created
            while true {
                do {
                    if try await waitForDeletion(of: claim.key, after: revision) { throw Expired() }
                    revision = try await readKey(of: claim).header.revision
                } catch is CallError {
                    // The renewals decide whether the session outlasts this.
                }
                try await Task.sleep(for: Self.retryDelay)
            }
        }

        /// Returns false if the server cancels the watch first, as after a compaction.
        private func waitForDeletion(of key: [UInt8], after revision: Int64) async throws -> Bool {
            var watch = Watch(client: client, range: KeyRange(key: key), revision: Watch.revision(after: revision))
            var isDeleted = false
            try await watch.run { message in
                isDeleted = message.events.contains { $0.type == .delete && $0.kv.key.elementsEqual(key) }
                return !isDeleted
            }
            return isDeleted
        }

        private func readKey(of claim: Claim) async throws -> Etcdserverpb_RangeResponse {
            let own = try await client.call(.range, KeyRange(key: claim.key).rangeRequest, timeout: Client.noTimeout)
            guard own.kvs.first?.createRevision == claim.created else { throw Expired() }
            return own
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

extension ControlContext {
    fileprivate func unlessInterrupted<Value: Sendable>(_ operation: @escaping @Sendable () async throws -> Value)
        async throws
        -> Value
    {
        try await V3.race(
            operation,
            {
                await waitForInterrupt()
                throw CommandError(v3: "context canceled")
            })
    }
}
