import StateStore
import StorageFiles
import Workers

/// Asks the flush thread to freeze the state database, for the thread that prepares a backup, a snapshot or a base
/// snapshot.
struct StateFreezer: Sendable {
    let flushWorker: FlushWorker?
    let archiveWorker: ArchiveWorker?

    /// Together about five seconds. The server's own readers end sooner, but a forgotten `sqlite3` shell may last for
    /// hours.
    private static let attempts = 20
    private static let pauseMilliseconds = 200

    /// Blocks. Returns nil if the file cannot be frozen; the caller then makes a copy on disk.
    func freeze(_ cancellation: CancellationToken) -> FrozenState? {
        guard let flushWorker else { return nil }
        let replies = Inbox<FrozenState?>()
        for _ in 1...Self.attempts {
            flushWorker.submit(.freeze { replies.submit($0) })
            var reply: [FrozenState?] = []
            while reply.isEmpty {
                guard !cancellation.isCancelled, !flushWorker.isStalled else { return nil }
                reply = replies.takeAll(timeoutMilliseconds: Self.pauseMilliseconds)
            }
            if let frozen = reply[0] { return frozen }
            archiveWorker?.cancelUnstreamedBase()
            _ = replies.takeAll(timeoutMilliseconds: Self.pauseMilliseconds)
        }
        return nil
    }
}
