import Codec
import MVCC
import Raft

@testable import ReplicaCore

/// A replica whose watches the test feeds, as the apply thread would.
final class WatchFixture {
    let host = FakeHost()
    let replica: Replica

    init(change: (inout ReplicaConfiguration) -> Void = { _ in }) {
        replica = host.makeReplica(voters: 3, change: change)
        host.timers = []
    }

    func apply(_ outcomes: [AppliedOutcome], deletions: [LargeDeletion] = [], revisions: (Int64, Int64) = (1, 0)) {
        let payload = EntryPayload(kind: .keys, operation: 1, path: [], value: [], time: 1, request: 1)
        var results = outcomes.map { AppliedRequest(payload, operation: nil, outcome: $0) }
        results[0].largeDeletions = deletions
        let batch = AppliedBatch(
            upTo: .origin, newestTime: 0, keysIndex: 0, nanoseconds: 0, results: results, earliestExpiration: nil,
            revisions: revisions, members: nil, authStores: nil)
        replica.v2Watches.handleApplied(batch)
        replica.v3Watches.handleApplied(batch)
    }

    /// Returns the number of slices that were left.
    @discardableResult
    func runSlices() -> Int {
        var count = 0
        while let slice = host.timers.popLast() {
            slice()
            count += 1
        }
        return count
    }
}
