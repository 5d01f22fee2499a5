import ReplicaCore
import StorageFiles
import Synchronization

/// Reports the processes that keep one database file from being checkpointed or written. It takes no action against
/// them: a WAL that a reader pins grows until the reader ends or the disk is full.
package final class LongReaderGuard: Sendable {
    private let file: String
    private let pinned = Atomic<Int>(0)
    /// The size in the last warning; the next one follows at twice that.
    private let warnedAt = Atomic<Int>(0)

    private static let warningBytes = Failpoint.limit("ETCLITE_READER_WARNING_BYTES", otherwise: 64 << 20)

    init(file: String) { self.file = file }

    /// The size of the WAL while a reader pins it, otherwise 0. Callable from any thread.
    package var pinnedBytes: Int { pinned.load(ordering: .relaxed) }

    /// Called by the thread that writes the file. On a small disk the warning comes earlier, before the disk is full.
    func update(pinnedBytes bytes: Int, budget: SpaceBudget, host: any WorkerHost) {
        pinned.store(bytes, ordering: .relaxed)
        if bytes == 0 { return warnedAt.store(0, ordering: .relaxed) }
        guard bytes >= max(min(Self.warningBytes, 8 * budget.walBytes), 2 * warnedAt.load(ordering: .relaxed)) else {
            return
        }
        warnedAt.store(bytes, ordering: .relaxed)
        // The system's list of locks may be long, so another thread reads it.
        host.logEventInBackground { [file] in
            .checkpointBlocked(file: file, bytes: bytes, holders: WALReaders.find(of: file).map(\.description))
        }
    }

    /// Reports the process that holds the write lock.
    func reportLockHolder(to host: any WorkerHost) {
        host.logEventInBackground { [file] in
            .fileLocked(file: file, holders: WALReaders.find(of: file, writing: true).map(\.description))
        }
    }
}
