import Raft

/// A cheap summary of the state that clients can see. A host that copies that state to other threads can skip the
/// updates which leave it equal, such as proposing a write or hearing that it is durable.
///
/// Whatever decides a request changes it at once. Figures that are only reported, such as the commit index, may wait
/// for the next tick.
package struct StateStamp: Equatable {
    let applied: Index
    let term: Term
    let leader: MemberID
    let configuration: Configuration
    let bytesInUse: UInt64
    let authVersion: UInt64
    let diskVersion: UInt64
    let ticks: UInt64
}
