import Codec
import MVCC
import Raft
import V2Store

/// The counters and histograms that the event loop maintains for this member.
final class NodeMetrics {
    /// For `/v2/stats/store`.
    private(set) var store = StoreStatistics()
    /// For `/metrics`.
    var counters = ReplicaCounters()
    /// Snapshot transfers by peer. Entries of removed members remain until the process exits.
    var snapshots: [MemberID: PeerRecord.Snapshots] = [:]
    /// The start time of each incoming snapshot by sender.
    private var receiveStarts: [MemberID: MonotonicTime] = [:]

    func count(_ batch: AppliedBatch) {
        for index in batch.results.indices {
            switch batch.results[index].outcome {
            case .expired(let events): store.expires += UInt64(events.count)
            case .mvcc(.success(let outcome), let events, _):
                count(outcome)
                for position in events.indices where !events[position].isDeletion {
                    counters.mvcc.putBytes &+= UInt64(
                        events[position].state.key.count + events[position].state.value.count)
                }
            default: break
            }
            if let kind = batch.results[index].kind {
                counters.applies[kind.rawValue].record(
                    nanoseconds: batch.results[index].nanoseconds, succeeded: batch.results[index].outcome.isSuccess)
            }
            if let operation = batch.results[index].operation { count(operation, batch.results[index].outcome) }
        }
    }

    func recordSnapshotSent(to member: MemberID, nanoseconds: UInt64, succeeded: Bool) {
        var peerMetrics = snapshots[member] ?? PeerRecord.Snapshots()
        peerMetrics.sending -= min(peerMetrics.sending, 1)
        if succeeded { peerMetrics.sent += 1 } else { peerMetrics.sendFailures += 1 }
        if succeeded { peerMetrics.sendDurations.record(nanoseconds: nanoseconds) }
        snapshots[member] = peerMetrics
    }

    func recordSnapshotReceiveStart(from member: MemberID, at now: MonotonicTime) {
        receiveStarts[member] = now
        snapshots[member, default: PeerRecord.Snapshots()].receiving = 1
    }

    /// Records that an incoming snapshot was verified, did not match its header or was incomplete. A snapshot that was
    /// never admitted is not counted.
    func recordSnapshotReceived(from member: MemberID, at now: MonotonicTime, succeeded: Bool) {
        guard let start = receiveStarts.removeValue(forKey: member) else { return }
        var peerMetrics = snapshots[member] ?? PeerRecord.Snapshots()
        peerMetrics.receiving = 0
        if succeeded { peerMetrics.received += 1 } else { peerMetrics.receiveFailures += 1 }
        if succeeded { peerMetrics.receiveDurations.record(nanoseconds: UInt64(max(0, now - start))) }
        snapshots[member] = peerMetrics
    }

    /// Counts a get that was served from the cache.
    func countGetHit() { store.gets.success += 1 }

    func count(_ result: ReadResult) {
        switch result.outcome {
        case .found, .listed, .encoded: store.gets.success += 1
        case .rejected: store.gets.fail += 1
        case .unavailable: break
        }
    }

    /// Counts an applied v3 command.
    private func count(_ outcome: MVCCOutcome) {
        switch outcome {
        case .operation(let result): counters.mvcc.count(result)
        case .granted(_, let seconds):
            counters.mvcc.leasesGranted += 1
            counters.mvcc.leaseTTLs.record(nanoseconds: UInt64(clamping: seconds) &* 1_000_000_000)
        case .revoked(let leases): counters.mvcc.leasesRevoked += UInt64(leases.count)
        case .checkpointed, .compacted, .responseTooLarge: break
        }
    }

    /// Counts a v2 write. As in etcd, every member counts the writes that it applies, regardless of which member
    /// received the request.
    private func count(_ operation: Command.Operation, _ outcome: AppliedOutcome) {
        let counter: WritableKeyPath<StoreStatistics, StoreStatistics.Pair>
        switch operation {
        case .set: counter = \.sets
        case .create, .createInOrder: counter = \.creates
        case .update: counter = \.updates
        case .compareAndSwap: counter = \.compareAndSwaps
        case .delete: counter = \.deletes
        case .compareAndDelete: counter = \.compareAndDeletes
        case .expire: return
        }
        if case .rejected = outcome {
            store[keyPath: counter].fail += 1
        } else {
            store[keyPath: counter].success += 1
        }
    }
}

extension AppliedOutcome {
    /// As etcd counts it, for which compacting a revision twice is no failure.
    fileprivate var isSuccess: Bool {
        switch self {
        case .nothing, .event, .expired, .membership, .v2Auth, .mvcc(.success, _, _), .mvcc(.failure(.compacted), _, _),
            .v3Auth(.success):
            true
        case .rejected, .membershipRejected, .v2AuthRejected, .mvcc(.failure, _, _), .v3Auth(.failure), .denied: false
        }
    }
}
