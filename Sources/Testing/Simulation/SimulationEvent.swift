import Codec
import Raft
import ReplicaCore
import StorageFiles

/// One incarnation of a member's process. Events for an earlier incarnation are dropped.
package struct MemberProcess: Hashable, Sendable {
    package var member: MemberID
    package var incarnation: Int
}

/// Work that runs in a member's process. A storage error ends the process.
typealias MemberStep = (SimulatedMember) throws(StorageError) -> Void

/// A snapshot in transit between two hosts.
struct SnapshotTransfer {
    var from: MemberProcess
    var to: MemberID
    var term: Term
    var snapshot: OutgoingSnapshot
    var bytes: [UInt8]
    var completion: (SnapshotOutcome) -> Void
}

/// An event in the simulation's queue.
enum SimulationEvent {
    case deliver(PeerMessage, from: MemberID, after: SimulatedLinks.TimeMessage?)
    /// A timer, a step of a thread, or other input for a process.
    case step(MemberProcess, MemberStep)
    case snapshotArrives(SnapshotTransfer)
    case background(any BackgroundClient)
    case client(Int)
    case clientTimeout(Int, operation: Int)
    case watch(Int)
    case start(MemberID)
    /// The end of `FaultKind.shutdown`.
    case exit(MemberProcess)
    case fault
    /// Ends a temporary fault.
    case heal(FaultKind, MemberID)
    case checkFullLeader(MemberID, faults: Int, moment: FullLeaderMoment)
    case administer
    case quiet(QuietMoment)
}
