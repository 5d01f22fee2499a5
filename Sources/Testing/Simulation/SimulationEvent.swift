import Codec
import Raft
import ReplicaCore

/// One incarnation of a member's process. Events for an earlier incarnation are dropped.
package struct MemberProcess: Hashable, Sendable {
    package var member: MemberID
    package var incarnation: Int
}

/// A snapshot in transit between two hosts.
package struct SnapshotTransfer: Sendable {
    package var from: MemberProcess
    package var to: MemberID
    package var term: Term
    package var position: LogPosition
    package var bytes: [UInt8]
}

/// An event in the simulation's queue.
package enum SimulationEvent: Sendable {
    case deliver(PeerMessage, from: MemberID)
    /// A wake-up that a member's `ReplicaMachine` requested.
    case wake(MemberProcess, due: UInt64)
    /// The log thread completes its current batch.
    case logStep(MemberProcess)
    case applyStep(MemberProcess)
    case flushStep(MemberProcess)
    case compareState(MemberProcess)
    case makeSnapshot(MemberProcess, to: MemberID)
    case snapshotArrives(SnapshotTransfer)
    case notify(MemberProcess, ReplicaEvent)
    case client(Int)
    case clientTimeout(Int, operation: Int)
    case watch(Int)
    case start(MemberID)
    case fault
    /// Ends a temporary fault.
    case heal(FaultKind, MemberID)
    case checkFullLeader(MemberID, faults: Int, moment: FullLeaderMoment)
    case administer
    case quiet(QuietMoment)
}
