import Auth
import Codec
import Raft
import Replication
import V2Store

/// Everything outside a `Replica`. The server implements it with threads, files and sockets.
///
/// All calls are made on the replica's event loop, and all closures must be called on it. Only `PeerNetwork` may call a
/// closure or the replica before it returns.
package struct ReplicaHost {
    let run: UInt64
    let timers: any ReplicaTimers
    let log: any LogQueue
    let state: any StateQueue
    let files: any ReplicaFiles
    let network: any PeerNetwork
    let logEvent: (ReplicaLogEvent) -> Void
    let fail: (String) -> Never
    let onRemoved: () -> Void

    /// - Parameters:
    ///   - run: A random number; see `Proposer.run`.
    ///   - fail: Called with the reason why this member cannot continue.
    ///   - onRemoved: Called when the cluster has removed this member. Must end the process.
    package init(
        run: UInt64, timers: any ReplicaTimers, log: any LogQueue, state: any StateQueue, files: any ReplicaFiles,
        network: any PeerNetwork,
        logEvent: @escaping (ReplicaLogEvent) -> Void, fail: @escaping (String) -> Never,
        onRemoved: @escaping () -> Void
    ) {
        self.run = run
        self.timers = timers
        self.log = log
        self.state = state
        self.files = files
        self.network = network
        self.logEvent = logEvent
        self.fail = fail
        self.onRemoved = onRemoved
    }
}

/// A timer or a running operation. Cancelling it after it has ended does nothing.
package protocol Cancellable {
    func cancel()
}

/// The clocks and the event loop. All times are nanoseconds.
package protocol ReplicaTimers: AnyObject {
    /// From an arbitrary origin; never negative.
    var monotonic: MonotonicTime { get }
    /// Like `monotonic`, but it also counts while the host is suspended, so the two must not be compared.
    var bootTime: Int64 { get }
    /// Since 1970 UTC. Read only at startup.
    var systemTime: Int64 { get }
    /// Runs `body` at the end of the current event-loop tick.
    func execute(_ body: @escaping () -> Void)
    @discardableResult
    func schedule(after nanoseconds: Int64, _ body: @escaping () -> Void) -> any Cancellable
}

/// The state of a thread that writes to a disk.
package struct DiskSample {
    /// Whether the thread has had work since the previous sample, and has not advanced.
    let isBlocked: Bool
    let lastSyncNanoseconds: Int64

    package init(isBlocked: Bool = false, lastSyncNanoseconds: Int64 = 0) {
        self.isBlocked = isBlocked
        self.lastSyncNanoseconds = lastSyncNanoseconds
    }
}

/// The queue of the log thread. Results return through `Replica.receive` as the `LoopMessage` that each method names.
///
/// `persist`, `read` and `install` take effect in the order of the calls.
package protocol LogQueue: AnyObject {
    /// Result: `persisted`, after the fsync. Consecutive requests may share one.
    func persist(_ request: PersistRequest)
    /// Reads committed, durable entries: at least the first, and as many as a size limit allows. Result: `entriesRead`.
    func read(after: Index, upTo: Index)
    /// Records the last entry that is committed and durable, for the commands that read the files.
    func recordCommitIndex(_ index: Index)
    /// Gives the file the schema of this `FormatVersion`, which the cluster has reached.
    func migrate(to format: Int)
    /// Result: `logCompacted`.
    func compact(upTo index: Index)
    /// Reads the payloads of an append for a peer. Result: `fetched`.
    func fetch(_ message: Message)
    /// Replaces the log, and then the state, with a snapshot from `ReplicaFiles.verifySnapshot`. Result: `installed`,
    /// after the results of all entries that were dispatched before, except those that a stalled flush holds back.
    func install(_ snapshot: SnapshotCopy)
    func sampleLogDisk() -> DiskSample
}

/// The queue of the apply thread. Results return through `Replica.receive` as the `LoopMessage` that each method names.
///
/// A request sees at least the entries whose `applied` messages had arrived. No result is ahead of those messages
/// before it, but that of a read may be behind them. So may that of a v3 catch-up query; that of a v2 history lookup
/// reflects exactly them.
package protocol StateQueue: AnyObject {
    /// Whether so much is queued that no more entries should be submitted. An `applied` message follows the end of a
    /// backlog.
    var isBacklogged: Bool { get }
    /// During a long flush, the size of pending proposals from which writes that add data must wait; 0 once the write
    /// buffer is full. Otherwise applying them would wait for the flush, and all reads with it.
    var pendingBytesAllowed: Int { get }
    /// The size of the state database, and the part of it that is in use. Changes that are not yet flushed count too.
    var storeBytes: (total: UInt64, inUse: UInt64) { get }
    /// Result: one or more `applied`.
    func apply(_ entries: [LogEntry])
    /// Lets the changes up to this entry, which is durable in the log, be flushed. Later ones stay in memory.
    func allowFlush(upTo index: Index)
    /// Sets the reason why no flush will end soon. Nothing waits for one until it is nil again.
    func setFlushStall(_ reason: Unavailable?)
    func sampleStateDisk() -> DiskSample
    /// Result: `read`, even if it is cancelled.
    func read(_ request: V2Read) -> any Cancellable
    /// Result: `watch` or `watchRejected`. In both cases the path is watched until `unwatch`.
    func watch(_ lookup: V2WatchLookup) -> any Cancellable
    func unwatch(_ path: TreePath)
    /// Result: `changes`. After a query that wants previous values, applied events carry them until
    /// `stopLoadingPrevious`.
    func readRevisions(_ query: CatchUpQuery)
    func stopLoadingPrevious()
    /// Result: `leaseKeys`.
    func readLeaseKeys(_ query: LeaseKeyQuery)
    /// Finds the end of the next slice of v2 keys that have expired by `time`. Result: `expirySlice`.
    func findExpirySlice(upTo time: Int64)
    /// Result: `digests`.
    func computeDigests()
    /// Flushes all applied changes to the state database. Result: `flushed`.
    func flushState()
    /// Checkpoints the state database. Result: `stateDurable`.
    func makeDurable(upTo index: Index)
    /// Keeps the rows of an MVCC revision despite later compactions, until a matching `releaseRevision`.
    func holdRevision(_ revision: Int64)
    func releaseRevision(_ revision: Int64)
    /// Returns free space to the file system.
    func vacuum(awaitsCompaction: Bool, completion: @escaping (Unavailable?) -> Void)
    /// Releases a large value where no client waits for it.
    func free(_ value: any Sendable)
}

/// The connections to the other members. Messages and events arrive through `PeerDispatcher`.
package protocol PeerNetwork: AnyObject {
    /// The nanoseconds for which each connected peer has been continuously connected.
    var connections: [MemberID: Int64] { get }
    func isConnected(_ member: MemberID) -> Bool
    func setPeers(_ list: [(MemberID, urls: [String])], removed: Set<MemberID>)
    /// Queues a message until `flush`. It may be lost.
    func send(_ message: PeerMessage)
    func flush()
    /// Sends `PeerDispatcher.clockReading` to all peers now, in addition to the periodic time messages.
    func broadcastTime()
    func broadcastDiskSpaceAvailable()
    func logRejectedEntry(from member: MemberID, at index: Index)
    func sendSnapshot(
        _ snapshot: OutgoingSnapshot, to member: MemberID, term: Term, completion: @escaping (SnapshotOutcome) -> Void)
    func close()
}
