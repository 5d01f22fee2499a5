import Auth
import MVCC
import Members
import Raft
import V2Store

/// The parts of the state that the event loop needs at startup and after a snapshot is installed.
package struct AppliedState: Sendable {
    package var position: LogPosition
    /// The TTL clock minus the time of day, as of the last applied step.
    package var ttlClockOffset: Int64 = 0
    /// The time of the last applied entry, in nanoseconds since 1970 UTC.
    package var newestTime: Int64
    package var keysIndex: UInt64
    package var earliestExpiration: Int64?
    package var members: [Member]
    package var clusterVersion: String
    package var format = FormatVersion.initial
    package var authStores: AuthStores
    package var revisions: (current: Int64, compacted: Int64)
    /// `MVCCStore.skipped`.
    package var skippedRevisions: Range<Int64> = 0..<0
    package var leases: LeaseTable

    package init(
        position: LogPosition, newestTime: Int64, keysIndex: UInt64, earliestExpiration: Int64?, members: [Member],
        clusterVersion: String, authStores: AuthStores, revisions: (current: Int64, compacted: Int64),
        leases: LeaseTable
    ) {
        self.position = position
        self.newestTime = newestTime
        self.keysIndex = keysIndex
        self.earliestExpiration = earliestExpiration
        self.members = members
        self.clusterVersion = clusterVersion
        self.authStores = authStores
        self.revisions = revisions
        self.leases = leases
    }
}

/// The result of one applied entry. Not a tuple, because copying a tuple makes the runtime look up its type metadata
/// each time.
package struct AppliedRequest: Sendable {
    package let request: UInt64
    package let proposer: Proposer
    /// Nil for entries that are not changes of keys.
    package let operation: Command.Operation?
    package let outcome: AppliedOutcome
    package var kind: ApplyKind?
    /// The v3 deletions for which `outcome` has no events.
    package var largeDeletions: [LargeDeletion] = []
    /// The time taken to apply the entry.
    package var nanoseconds: Int64 = 0

    package init(_ payload: EntryPayload, operation: Command.Operation?, outcome: AppliedOutcome) {
        request = payload.request
        proposer = payload.proposer
        self.operation = operation
        self.outcome = outcome
    }
}

/// The results of consecutive applied entries, in order.
package struct AppliedBatch: Sendable {
    package var upTo: LogPosition
    /// The TTL clock minus the time of day, as of the last applied step.
    package var ttlClockOffset: Int64 = 0
    /// The time of the last entry that had one, in nanoseconds since 1970 UTC.
    package var newestTime: Int64
    package var keysIndex: UInt64
    /// The time taken to apply the batch.
    package var nanoseconds: UInt64
    /// Iterate by index: a loop over the results themselves would copy each of them twice.
    package var results: [AppliedRequest]
    package var earliestExpiration: Int64?
    package var revisions: (current: Int64, compacted: Int64)
    /// All members, if an entry changed them.
    package var members: [Member]?
    /// The users and roles, if an entry changed them.
    package var authStores: AuthStores?

    package init(
        upTo: LogPosition, newestTime: Int64, keysIndex: UInt64, nanoseconds: UInt64, results: [AppliedRequest],
        earliestExpiration: Int64?, revisions: (current: Int64, compacted: Int64), members: [Member]?,
        authStores: AuthStores?
    ) {
        self.upTo = upTo
        self.newestTime = newestTime
        self.keysIndex = keysIndex
        self.nanoseconds = nanoseconds
        self.results = results
        self.earliestExpiration = earliestExpiration
        self.revisions = revisions
        self.members = members
        self.authStores = authStores
    }

    package func requests(of proposer: Proposer) -> [UInt64] {
        results.indices.compactMap { results[$0].proposer == proposer ? results[$0].request : nil }
    }

    /// The log index of the entry at this position of `results`.
    package func index(ofResult position: Int) -> Index {
        Index(upTo.index.value &- UInt64(results.count - 1 - position))
    }
}
