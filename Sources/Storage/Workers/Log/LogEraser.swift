import Codec
import HistoryStore
import Raft
import RaftLog
import StorageFiles
import Synchronization

/// Removes entries from `log.db` and its WAL for good: those beyond the retention, and those that are to be forgotten.
///
/// The replica compacts them as it does any others, once the state is durable and no snapshot needs them.
///
/// `@unchecked Sendable`: confined to the log thread, except for `requests`.
package final class LogEraser: @unchecked Sendable {
    private struct Request {
        let index: Index
        let done: @Sendable () -> Void
    }

    private let requests = Mutex<[Request]>([])
    private var waiting: [Request] = []
    private let host: any WorkerHost
    /// In nanoseconds.
    private let retention: Int64
    private var nextExpiry: MonotonicTime
    /// The commit index at each of the last expiries. It tells the age of entries that a wrong clock has dated in the
    /// future.
    private var earlierCommits: [Index] = []
    private var notBefore = MonotonicTime.min
    /// The last entry to erase; nil if there is no work.
    private var target: Index?
    /// The compaction point at the last erasure of this process.
    private var erased: Index = 0

    private static let expiriesPerRetention = 4
    /// A member may be restarted more often than expiries come.
    private static let maxFirstExpiryNanoseconds = 3600 * HistorySettings.second
    /// Commits wait for the rebuild, and a busy log may never get as short as `LogStore.maxVacuumBytes`.
    private static let maxRequestedRebuildBytes = 64 << 20
    /// Each attempt makes commits wait for the reader that blocks it.
    private static let retryNanoseconds = 5 * HistorySettings.second

    /// - Parameter retention: 0 turns off only the history. Lagging members still need a log, which then has the
    ///   default.
    package init(retention: Int64, host: any WorkerHost) {
        self.retention = retention > 0 ? retention : HistorySettings().retention
        self.host = host
        nextExpiry =
            host.monotonic + min(self.retention / Int64(Self.expiriesPerRetention), Self.maxFirstExpiryNanoseconds)
    }

    /// Calls `done` on the log thread once no byte of the entries up to `index` is left. Callable from any thread.
    package func erase(upTo index: Index, done: @escaping @Sendable () -> Void) {
        requests.withLock { $0.append(Request(index: index, done: done)) }
    }

    private func expire(_ store: LogStore, at now: MonotonicTime) throws(StorageError) {
        nextExpiry = now + retention / Int64(Self.expiriesPerRetention)
        var expired = try store.lastCommittedIndex(before: max(0, host.systemTime) - retention)
        if earlierCommits.count == Self.expiriesPerRetention { expired = max(expired, earlierCommits.removeFirst()) }
        earlierCommits.append(store.committed)
        if expired > erased { target = expired }
        // For a log that is too large to rebuild. Entries expire only in a quiet log, which can afford the writes.
        try store.setSecureDelete(expired > store.compactionPoint.position.index)
    }

    func step(_ store: LogStore, at now: MonotonicTime) throws(StorageError) {
        for request in requests.withLock({ exchange(&$0, with: []) }) {
            waiting.append(request)
            target = max(target ?? 0, request.index)
        }
        if target == nil, now >= nextExpiry { try expire(store, at: now) }
        guard let target, now >= notBefore else { return }
        guard store.compactionPoint.position.index >= target else { return host.post([.logExpired(target)]) }
        try store.setSecureDelete(false)
        let rebuilds =
            try store.bytesUsed() <= (waiting.isEmpty ? LogStore.maxVacuumBytes : Self.maxRequestedRebuildBytes)
        if !rebuilds, !waiting.isEmpty {
            self.target = max(target, store.committed)
        } else if try store.erase(rebuilds: rebuilds) {
            self.target = nil
            erased = store.compactionPoint.position.index
            for request in exchange(&waiting, with: []) { request.done() }
        } else {
            notBefore = now + Self.retryNanoseconds
        }
    }
}
