import Auth
import Codec
import Members
import Raft
import V2Store

/// Collects the outcomes of consecutive entries into batches for the event loop.
package struct AppliedBatchBuilder {
    private var results: [AppliedRequest] = []
    private var members: [Member]?
    private var authStores: AuthStores?

    package init(capacity: Int) { results.reserveCapacity(capacity) }

    package var count: Int { results.count }

    /// Adds the entry that `machine` has just applied.
    package mutating func add(
        _ entry: LogEntry, _ outcome: AppliedOutcome, of machine: StateMachine, nanoseconds: Int64 = 0
    ) {
        switch outcome {
        case .membership(.format):
            members = machine.members
            authStores = machine.access
        case .membership: members = machine.members
        case .v2Auth, .v3Auth(.success(.done)): authStores = machine.access
        default: break
        }
        let isKeys = entry.payload.kind == EntryKind.keys.rawValue
        let operation = isKeys ? Command.Operation(rawValue: entry.payload.operation) : nil
        var result = AppliedRequest(entry.payload, operation: operation, outcome: outcome)
        result.kind = ApplyKind(entry.payload)
        result.nanoseconds = nanoseconds
        result.largeDeletions = machine.largeDeletions
        results.append(result)
    }

    /// Returns the entries added since the last call. Their revisions can be read on any thread from now on.
    package mutating func takeBatch(of machine: StateMachine, nanoseconds: UInt64) -> AppliedBatch {
        defer {
            results = []
            members = nil
            authStores = nil
        }
        machine.publish()
        var batch = AppliedBatch(
            upTo: machine.applied, newestTime: machine.time, keysIndex: machine.tree.index, nanoseconds: nanoseconds,
            results: results, earliestExpiration: machine.earliestExpiration, revisions: machine.revisions,
            members: members,
            authStores: authStores)
        batch.ttlClockOffset = machine.ttlClockOffset
        return batch
    }
}

extension AppliedState {
    package init(_ machine: StateMachine) {
        self.init(
            position: machine.applied, newestTime: machine.time, keysIndex: machine.tree.index,
            earliestExpiration: machine.earliestExpiration, members: machine.members,
            clusterVersion: machine.clusterVersion,
            authStores: machine.access, revisions: machine.revisions, leases: machine.leases)
        ttlClockOffset = machine.ttlClockOffset
        format = machine.format
        skippedRevisions = machine.skippedRevisions
    }
}
