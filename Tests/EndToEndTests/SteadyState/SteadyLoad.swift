import EtcdProto
import Foundation
import SwiftProtobuf
import Synchronization

/// Clients of every member that write, watch, use leases and reconnect at a constant rate. They check what they see as
/// they go, and keep no history.
final class SteadyLoad: Sendable {
    enum Kind: CaseIterable { case writes, events, leases, visits }

    private struct Worker: Hashable {
        let kind: Kind
        let member: String
    }

    /// The version that a key is known to have, and whether a write with an unknown outcome may have raised it.
    private struct Version {
        var number: Int64 = 0
        var isInDoubt = false

        func allows(_ found: Int64) -> Bool { found == number || (isInDoubt && found == number + 1) }
    }

    private struct State {
        var tasks: [Task<Void, Never>] = []
        var counts: [Kind: Int] = [:]
        var lastSuccess: [Worker: Double] = [:]
        var lastError: [Worker: String] = [:]
        var versions: [Data: Version] = [:]
        var watchedRevisions: [Worker: Int64] = [:]
        var violation: String?
    }

    private static let keysPerWriter = 200
    private let state = Mutex(State())

    init(_ members: [EncryptedMember]) throws {
        for member in members {
            for kind in Kind.allCases {
                let worker = Worker(kind: kind, member: member.name)
                let client = try SecureClient(member)
                state.withLock { $0.lastSuccess[worker] = 0 }
                let task = Task.detached { await self.run(worker, client) }
                state.withLock { $0.tasks.append(task) }
            }
        }
    }

    /// The first wrong result that a client has seen.
    var violation: String? { state.withLock { $0.violation } }

    var summary: String {
        let counts = state.withLock { $0.counts }
        return Kind.allCases.map { "\(counts[$0] ?? 0) \($0)" }.joined(separator: ", ")
    }

    /// Describes the clients that have had no success since `moment`, given in `monotonicSeconds`.
    func stalled(since moment: Double) -> [String] {
        let (successes, errors) = state.withLock { ($0.lastSuccess, $0.lastError) }
        return successes.filter { $0.value < moment }.keys.map {
            "\($0.kind) on \($0.member): \(errors[$0] ?? "no error")"
        }
    }

    func cancel() { for task in state.withLock({ $0.tasks }) { task.cancel() } }

    func stop() async {
        cancel()
        for task in state.withLock({ $0.tasks }) { await task.value }
    }

    /// The keys whose version in the listing is not the number of their acknowledged writes.
    func wrongKeys(in listing: [Mvccpb_KeyValue]) -> [String] {
        let found = Dictionary(uniqueKeysWithValues: listing.map { ($0.key, $0.version) })
        return state.withLock { $0.versions }.filter { !$1.allows(found[$0] ?? 0) }.keys.map {
            String(decoding: $0, as: UTF8.self)
        }
    }

    private func run(_ worker: Worker, _ client: SecureClient) async {
        var step = 0
        var due = ContinuousClock.now
        while !Task.isCancelled {
            step += 1
            do {
                switch worker.kind {
                case .writes: try await write(worker, client, step)
                case .events: try await watch(worker, client)
                case .leases: try await useLease(worker, client, step)
                case .visits: try await visit(worker, client, step)
                }
            } catch {
                state.withLock { $0.lastError[worker] = "\(error)" }
                client.forgetToken()
                try? await Task.sleep(for: .milliseconds(300))
            }
            // A client makes up for delays, so that the retained data does not vary with the load of the host.
            due = max(due, .now - .seconds(30)) + .milliseconds([.writes: 80, .leases: 400][worker.kind] ?? 2000)
            try? await Task.sleep(until: due)
        }
    }

    private func succeed(_ worker: Worker, count: Int = 1) {
        state.withLock {
            $0.counts[worker.kind, default: 0] += count
            $0.lastSuccess[worker] = monotonicSeconds
        }
    }

    private func report(_ violation: String) { state.withLock { $0.violation = $0.violation ?? violation } }

    /// Updates a key if it has the expected version, as Kubernetes does.
    private func write(_ worker: Worker, _ client: SecureClient, _ step: Int) async throws {
        let name = "keys/\(worker.member)/\(step % Self.keysPerWriter)"
        let key = SecureClient.prefix + Data(name.utf8)
        let known = state.withLock { $0.versions[key] } ?? Version()
        let value = Data(String(repeating: UUID().uuidString, count: 1 + step % 61).utf8)
        var request = Etcdserverpb_TxnRequest()
        request.compare = [
            .with {
                $0.key = key
                $0.version = known.number
            }
        ]
        request.success = [
            .with {
                $0.requestPut = .with {
                    $0.key = key
                    $0.value = value
                }
            }
        ]
        request.failure = [.with { $0.requestRange.key = key }]
        state.withLock { $0.versions[key] = Version(number: known.number, isInDoubt: true) }
        let response: Etcdserverpb_TxnResponse = try await client.call("KV/Txn", request)
        let found =
            response.succeeded ? known.number + 1 : response.responses.first?.responseRange.kvs.first?.version ?? 0
        if !response.succeeded, !known.allows(found) {
            report("\(name) has version \(found) after \(known.number) writes")
        }
        state.withLock { $0.versions[key] = Version(number: found) }
        succeed(worker)
    }

    /// Every revision changes a watched key, so none may be skipped or repeated, even when the watch resumes.
    private func watch(_ worker: Worker, _ client: SecureClient) async throws {
        var last = state.withLock { $0.watchedRevisions[worker] } ?? 1
        defer { state.withLock { $0.watchedRevisions[worker] = last } }
        try await client.watch(from: last + 1) { response in
            if response.canceled {
                last = max(last, response.compactRevision)
                throw Failure("the watch was cancelled: \(response.cancelReason)")
            }
            for event in response.events {
                if event.kv.modRevision != last + 1 {
                    report("\(worker.member) sent revision \(event.kv.modRevision) after \(last)")
                }
                last = event.kv.modRevision
            }
            if !response.events.isEmpty { succeed(worker, count: response.events.count) }
            return true
        }
    }

    /// Attaches a key with a new name to a new lease, renews the lease, and revokes or abandons it.
    private func useLease(_ worker: Worker, _ client: SecureClient, _ step: Int) async throws {
        let key = SecureClient.prefix + Data("leased/\(worker.member)/\(step)".utf8)
        let lease: Etcdserverpb_LeaseGrantResponse = try await client.call(
            "Lease/LeaseGrant", Etcdserverpb_LeaseGrantRequest.with { $0.ttl = 5 })
        let _: Etcdserverpb_PutResponse = try await client.call(
            "KV/Put",
            Etcdserverpb_PutRequest.with {
                $0.key = key
                $0.lease = lease.id
            })
        let _: Etcdserverpb_LeaseKeepAliveResponse = try await client.call(
            "Lease/LeaseKeepAlive", Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = lease.id })
        if step % 2 == 0 {
            let _: Etcdserverpb_LeaseRevokeResponse = try await client.call(
                "Lease/LeaseRevoke", Etcdserverpb_LeaseRevokeRequest.with { $0.id = lease.id })
        }
        succeed(worker)
    }

    /// Connects, logs in, uses both APIs, and abandons a watch of each.
    private func visit(_ worker: Worker, _ client: SecureClient, _ step: Int) async throws {
        client.forgetToken()
        if step % 5 == 0 { _ = try await client.list() }
        try await client.watch(from: 0) { $0.events.isEmpty && !$0.canceled }
        let key = step % 2 == 0 ? "keys/\(step % 20)?" : "expiring/\(worker.member)\(step)?ttl=5&"
        try await client.v2("PUT", key + "value=\(step)")
        _ = try? await client.v2("GET", "absent/\(step)?wait=true", timeout: .milliseconds(500))
        succeed(worker)
    }
}
