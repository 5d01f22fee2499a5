import Background
import ReplicaCore
import StorageFiles
import Synchronization

/// Reports the processes that keep one database file from being checkpointed or written. It takes no action against them: a WAL
/// that a reader pins grows until the reader ends or the disk is full.
final class LongReaderGuard: Sendable {
    private let file: String
    private let logEvent: @Sendable (ReplicaLogEvent) -> Void
    private let pinned = Atomic<Int>(0)
    /// The size in the last warning; the next one follows at twice that.
    private let warnedAt = Atomic<Int>(0)

    private static let warningBytes = Failpoint.limit("ETCLITE_READER_WARNING_BYTES", otherwise: 64 << 20)

    init(file: String, logEvent: @escaping @Sendable (ReplicaLogEvent) -> Void) {
        self.file = file
        self.logEvent = logEvent
    }

    /// The size of the WAL while a reader pins it, otherwise 0. Callable from any thread.
    var pinnedBytes: Int { pinned.load(ordering: .relaxed) }

    /// Called by the thread that writes the file. On a small disk the warning comes earlier, before the disk is full.
    func update(pinnedBytes bytes: Int, budget: SpaceBudget) {
        pinned.store(bytes, ordering: .relaxed)
        if bytes == 0 { return warnedAt.store(0, ordering: .relaxed) }
        guard bytes >= max(min(Self.warningBytes, 8 * budget.walBytes), 2 * warnedAt.load(ordering: .relaxed)) else { return }
        warnedAt.store(bytes, ordering: .relaxed)
        // The system's list of locks may be long, so another thread reads it.
        BackgroundPool.member.submit { [self] in
            logEvent(.checkpointBlocked(file: file, bytes: bytes, holders: WALReaders.find(of: file).map(\.description)))
        }
    }

    /// Reports the process that holds the write lock.
    func reportLockHolder() {
        BackgroundPool.member.submit { [self] in
            logEvent(.fileLocked(file: file, holders: WALReaders.find(of: file, writing: true).map(\.description)))
        }
    }
}
