import Codec
import Raft

/// The files of the data directory other than the two databases. Each completion handler is called once, on the event
/// loop, also for a copy that is cancelled. No call waits for the disk.
package protocol ReplicaFiles: AnyObject {
    /// Paths for the log messages.
    var memberDirectory: String { get }
    var divergenceMarker: String { get }
    /// The size of the largest snapshot that fits on the disk; nil if it is unknown.
    var maxSnapshotBytes: UInt64? { get }
    /// The size of the largest store that fits beside the files of other programs; nil if it is unknown.
    var capacityBytes: UInt64? { get }
    /// The size of the largest store that fits on the volume twice; nil if it is unknown.
    var capBytes: UInt64? { get }
    /// Whether the default quota lets this store exceed `capBytes`.
    var isExemptFromCap: Bool { get }
    /// Exempts the store for good, if it is near or above `capBytes`.
    func exemptIfNearCap()
    /// Starts removing the files that the member can do without, as far as a snapshot of this size needs their space.
    func makeRoom(forSnapshot bytes: UInt64)
    /// The size of the state database's file.
    var stateBytes: Int { get }
    /// Prepares a copy of the state database for a client.
    ///
    /// - Parameter number: Unique within this process.
    /// - Parameter mayBeStale: Such a copy does not reset the age of the last backup.
    func makeBackup(number: Int, mayBeStale: Bool, completion: @escaping (Result<FinishedBackup, CopyFailure>) -> Void)
        -> any Cancellable
    /// Prepares a copy of the state database for a member.
    func makeSnapshot(number: Int, completion: @escaping (Result<OutgoingSnapshot, CopyFailure>) -> Void)
        -> any Cancellable
    /// Verifies a received snapshot. The replica then installs or removes it.
    func verifySnapshot(_ path: String, completion: @escaping (Result<SnapshotCopy, CopyFailure>) -> Void)
    /// Removes a received snapshot.
    func remove(_ path: String)
    /// Recomputes the state hash from the state database, and calls `onSound` if it matches. Otherwise the member
    /// restarts to heal.
    func checkState(onSound: @escaping () -> Void)
    /// Reports the applied index, regularly from when this member has caught up. It leaves the archive alone before the
    /// first call.
    func archive(upTo index: Index)
    /// The number of the archiver's request that this member apply all that is committed by now; nil if none waits.
    var catchUpRequest: Int? { get }
    func answerCatchUp(_ request: Int, at index: Index)
    /// Tells the archiver of each change. Without a leader, the cluster may go on without this member.
    func setHasLeader(_ hasLeader: Bool)
    /// Stops or resumes making base snapshots and feeding the archive.
    func suspendArchiving(_ isSuspended: Bool)
    /// The files that this member has archived, for its peers.
    var archiveReports: [ArchiveReport] { get }
    func passToArchiver(_ report: StateReport, from member: MemberID)
    /// Records across restarts that the state differs from the majority's.
    func recordDivergence()
    /// Starts measuring the sizes above again, and creating the ballast file if that is wanted and it is missing.
    func refresh(createsBallast: Bool)
}

/// A snapshot that is ready to be sent. Its owner closes `source`.
package struct OutgoingSnapshot: Sendable {
    package let source: CopySource
    package let position: LogPosition
    package let configuration: Configuration
    package let stateHash: String

    package init(source: CopySource, position: LogPosition, configuration: Configuration, stateHash: String) {
        self.source = source
        self.position = position
        self.configuration = configuration
        self.stateHash = stateHash
    }
}

/// A received snapshot in a file.
package struct SnapshotCopy: Sendable {
    package let path: String
    package let position: LogPosition
    package let configuration: Configuration
    package let stateHash: String

    package init(path: String, position: LogPosition, configuration: Configuration, stateHash: String) {
        self.path = path
        self.position = position
        self.configuration = configuration
        self.stateHash = stateHash
    }
}

/// A backup that is ready to be sent. Its owner closes `source`.
package struct FinishedBackup: Sendable {
    let source: CopySource
    let stateHash: String

    package init(source: CopySource, stateHash: String) {
        self.source = source
        self.stateHash = stateHash
    }
}

/// The reason why a copy could not be made or verified.
package struct CopyFailure: Error {
    package let reason: String
    let isDiskFull: Bool
    let isCorruption: Bool

    package init(_ reason: String, isDiskFull: Bool, isCorruption: Bool = false) {
        self.reason = reason
        self.isDiskFull = isDiskFull
        self.isCorruption = isCorruption
    }
}
