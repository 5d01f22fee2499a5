import Codec
import HistoryStore
import RaftLog
import ReplicaCore
import StateStore
import StateTransfer
import StorageFiles
import V2Store

/// The threads, clocks and queues of the three workers, which the server and the simulator each supply.
///
/// A worker never sleeps. Its host calls `step` with all items that have arrived, and learns when the next call is due.
/// All methods are callable from any thread.
package protocol WorkerHost: AnyObject {
    /// Nanoseconds, from an arbitrary origin and since 1970 UTC.
    var monotonic: MonotonicTime { get }
    var systemTime: Int64 { get }

    func submit(toLog item: LogWriter.Item)
    func submit(toApply item: ApplyWorker.Item)
    func submit(toFlush item: FlushWorker.Item)
    /// Causes a step without an item.
    func wake(_ worker: WorkerRole)

    /// Passes messages to the replica, in order.
    func post(_ messages: [LoopMessage])
    /// The same for large results. It blocks while the replica has a backlog of them.
    func postWithBackpressure(_ messages: [LoopMessage], bytes: Int)
    func logEvent(_ event: ReplicaLogEvent)
    /// Logs an event that takes long to make, without delaying the caller.
    func logEventInBackground(_ make: @escaping @Sendable () -> ReplicaLogEvent)

    func spaceBudget(diskOf path: String) -> SpaceBudget
    /// Returns the allocator's free memory to the system.
    func releaseMemory()

    // The main operation of each worker passes through the host, which may measure or check it.
    func write(_ changes: [LogChange], to log: LogStore) throws(StorageError)
    func apply(_ entry: LogEntry, to machine: StateMachine) throws(StorageError) -> AppliedOutcome
    func write(_ buffer: WriteBuffer, to store: StateWriter) throws(StorageError) -> StateHash
}

package enum WorkerRole: Sendable {
    case log, apply, flush
}

/// The result of a worker's step.
package enum NextStep: Equatable, Sendable {
    /// The next step is due at an item, at a wake-up, or else at this time.
    case wait(until: MonotonicTime?)
    case stopped
}

/// The settings that the workers share. The simulator lowers the limits, so that short runs reach them.
package struct WorkerSettings {
    package let directory: DataDirectory
    package let maxV2Events: Int
    package let fileLock: StateFileLock
    /// `HistorySettings.flushDelay`, and the size from which a buffer is not delayed.
    package var flushDelay = HistorySettings().flushDelay
    package var maxDelayedBytes = Int.max
    /// `SpaceBudget.capBytes` at the start; nil if the operator has set the quota, or the volume's size is unknown.
    package var capBytes: Int?
    /// The payload that may wait to be applied.
    package var maxQueuedBytes = 32 << 20
    /// The loop handles each batch of applied entries without yielding.
    package var maxBatchResults = 1000
    /// A further limit for the write buffer, besides those of `FlushPolicy`.
    package var maxBufferBytes = Int.max
    /// The approximate number of v2 nodes that one entry expires.
    package var expirySlice = 500
    /// The changes that one step of an MVCC compaction scans.
    package var compactionSlice = 2000
    /// The entries that one read of the log returns.
    package var maxReadBytes = 8 << 20

    package init(_ directory: DataDirectory, maxV2Events: Int, fileLock: StateFileLock) {
        self.directory = directory
        self.maxV2Events = maxV2Events
        self.fileLock = fileLock
    }
}
