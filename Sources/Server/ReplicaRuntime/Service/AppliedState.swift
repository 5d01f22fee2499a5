import Codec
import Raft
import Storage

/// The event loop's view of the applied position and of the next v2 expiration.
struct AppliedState {
    private(set) var applied: LogPosition
    /// The v2 index.
    private(set) var keysIndex: UInt64
    private var earliestExpiration: Int64?
    /// Whether an expiry entry is in flight.
    private var isExpiring = false

    init(_ stateMachine: StateMachine) {
        applied = stateMachine.applied
        keysIndex = stateMachine.tree.index
        earliestExpiration = stateMachine.earliestExpiration
    }

    mutating func update(_ batch: AppliedBatch) {
        applied = batch.upTo
        keysIndex = batch.keysIndex
        earliestExpiration = batch.earliestExpiration
    }

    mutating func update(_ snapshot: InstalledSnapshot) {
        applied = snapshot.position
        keysIndex = snapshot.keysIndex
        earliestExpiration = snapshot.earliestExpiration
    }

    /// Returns true if a key has expired and no expiry is in flight. An expiry stays in flight until its entry is applied or the
    /// leader changes.
    ///
    /// - Parameter now: Nanoseconds since 1970 UTC.
    mutating func beginExpiry(at now: Int64) -> Bool {
        guard !isExpiring, let earliestExpiration, earliestExpiration <= now else { return false }
        isExpiring = true
        return true
    }

    mutating func endExpiry() { isExpiring = false }
}
