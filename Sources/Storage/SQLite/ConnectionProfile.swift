/// The purpose of a connection, which determines how it is opened. All pragmas set at opening are here, each with its
/// reason.
package enum ConnectionProfile: Sendable {
    /// The only connection that writes and checkpoints `log.db`. A commit is durable when it returns.
    case durableWriter
    /// The only connection that writes and checkpoints the state database. Commits need no fsync, because the Raft log
    /// has all changes.
    case stateWriter
    /// The writer of a log segment. A commit is durable when it returns.
    case segmentWriter
    /// Read-only, concurrent with a writer. It cannot checkpoint, not even on close.
    case reader
    /// Like `reader`, for one of the many threads of the read pool.
    case pooledReader
    /// Read-only, for copying a whole file with `VACUUM INTO`, which `query_only` would forbid.
    case copier
    /// Read-only, for a file that has no writer and no WAL: a backup, or a directory on read-only media.
    case immutable
    /// For a new, private file: no journal and no fsync. The caller syncs the file when it is complete, and discards
    /// it after an error, because nothing can be rolled back.
    case scratch
    /// Like `scratch`, for a state database that receives many transactions.
    case builder
    /// For the main file of a frozen state database. Changes stay in memory, and only this connection sees them; see
    /// `vfs.h`.
    case overlay

    var opensReadOnly: Bool { self == .reader || self == .pooledReader || self == .copier || self == .immutable }

    /// Takes effect only on a file without tables; later it requires a `VACUUM`.
    package static let incrementalVacuumPragma = "PRAGMA auto_vacuum=INCREMENTAL"

    /// The library's default depends on its build, but salvage and the sizes of the WAL rely on this one. It has no
    /// effect on a file that has pages.
    private static let pageSizePragma = "PRAGMA page_size=4096"

    /// Sizes the cache of `stateWriter` for a transaction's dirty pages and the clean ones that lead to them.
    ///
    /// SQLite evicts clean pages first. Once dirty pages fill the cache, each lookup reads its whole path from the root
    /// again: 9 reads for a random update instead of 4.
    package static func stateCachePragma(dirtyBytes: Int) -> String {
        let kibibytes = min(max(dirtyBytes / 1024 / 8 * 9 + 1000, CacheScale.scale(18000)), CacheScale.scale(48000))
        return "PRAGMA cache_size=-\(kibibytes); " + spillPragma(pages: CacheScale.scale(6144))
    }

    /// The cache of `stateWriter` for a large deletion, which fits in no cache and changes its pages in order.
    package static let streamingCachePragma = "PRAGMA cache_size=-4000; " + spillPragma(pages: 1000)

    /// The cache of a `pooledReader` that lists ranges. Each value is on a leaf of its own, and those would push the
    /// interior pages out of the usual cache.
    package static var scanCachePragma: String { "PRAGMA cache_size=-\(CacheScale.scale(4000))" }

    /// SQLite also reads the number as a boolean, of which it keeps one byte: alone, a multiple of 256 turns spilling
    /// off.
    private static func spillPragma(pages: Int) -> String { "PRAGMA cache_spill=\(pages); PRAGMA cache_spill=ON" }

    /// The pragmas to run, in order, when the connection is opened.
    var pragmas: [String] {
        // Check every cell that a query touches for corruption, and do not let an untrusted schema call functions.
        let common = [
            "PRAGMA cell_size_check=ON", "PRAGMA trusted_schema=OFF", "PRAGMA temp_store=MEMORY", "PRAGMA mmap_size=0",
        ]
        switch self {
        case .durableWriter:
            // Checkpoints are run manually between commits; an automatic one would delay a client's commit.
            // FULL syncs the WAL at each commit (sqlite.org/pragma.html#pragma_synchronous).
            // Some builds default to SECURE_DELETE, with which log compaction would write every page that it frees.
            // No size limit: a WAL that keeps its size is overwritten in place, which makes its fsync a third cheaper.
            // Pages are small because each commit writes its last page in full, as does compaction for each page that
            // it frees. The size must be set before the first table is created.
            return common + [
                "PRAGMA page_size=1024", "PRAGMA secure_delete=OFF", "PRAGMA journal_mode=WAL",
                "PRAGMA synchronous=FULL",
                "PRAGMA wal_autocheckpoint=0",
                "PRAGMA journal_size_limit=-1", "PRAGMA cache_size=-2000",
            ]
        case .stateWriter:
            // NORMAL syncs only at checkpoints. A WAL that a long reader made grow is truncated when it restarts.
            // Incremental vacuum, set before the first table is created, releases free pages a few at a time. The log
            // does not use it: nearly all its commits allocate or free pages, and would have to write the pointer map
            // too. A transaction that spills pages early rewrites all later frame headers, so 24 MB of pages stay in
            // memory until the commit, even if the cache is smaller.
            // The cache holds the pages of a whole write buffer, which would otherwise be freed and reallocated for
            // each flush. It is emptied when the member is idle.
            return common + [
                ConnectionProfile.pageSizePragma, ConnectionProfile.incrementalVacuumPragma, "PRAGMA secure_delete=OFF",
                "PRAGMA journal_mode=WAL",
                "PRAGMA synchronous=NORMAL", "PRAGMA wal_autocheckpoint=0",
                "PRAGMA journal_size_limit=67108864", ConnectionProfile.stateCachePragma(dirtyBytes: 0),
            ]
        case .segmentWriter:
            // A segment only grows, so a rollback journal holds a few pages, whereas a WAL would write every page
            // twice. The journal keeps its size, because changing that makes the file system write its own journal too.
            // A page is never touched again once it is full, so a small cache suffices.
            return common + [
                ConnectionProfile.pageSizePragma, "PRAGMA secure_delete=OFF", "PRAGMA journal_mode=PERSIST",
                "PRAGMA synchronous=FULL",
                "PRAGMA cache_size=-500",
            ]
        case .reader: return common + ["PRAGMA query_only=ON", "PRAGMA cache_size=-\(CacheScale.scale(5000))"]
        // Each commit of the writer empties the cache, so it serves little more than the upper levels of the B-trees.
        case .pooledReader: return common + ["PRAGMA query_only=ON", "PRAGMA cache_size=-\(CacheScale.scale(2000))"]
        // The copy inherits SECURE_DELETE. Without it, a page that it frees may never be written, and lack its checksum.
        case .copier: return common + ["PRAGMA secure_delete=ON"]
        case .immutable: return common + ["PRAGMA query_only=ON"]
        case .scratch:
            return common + [
                ConnectionProfile.pageSizePragma, "PRAGMA journal_mode=OFF", "PRAGMA synchronous=OFF",
                "PRAGMA cache_size=-\(CacheScale.scale(16000))",
            ]
        case .overlay:
            // SECURE_DELETE would write every page of a dropped table.
            return common + ["PRAGMA journal_mode=MEMORY", "PRAGMA secure_delete=OFF"]
        case .builder:
            // The exclusive lock keeps the cache valid between transactions.
            return common + [
                "PRAGMA journal_mode=OFF", "PRAGMA synchronous=OFF", "PRAGMA secure_delete=OFF",
                "PRAGMA locking_mode=EXCLUSIVE",
                "PRAGMA cache_size=-\(CacheScale.scale(128_000))",
            ]
        }
    }

    /// The wait for another connection's lock. Only a forgotten `sqlite3` shell can hold one; the owner of a writer
    /// retries.
    var busyTimeoutMilliseconds: Int32 {
        switch self {
        case .segmentWriter: 200
        case .durableWriter, .stateWriter: 1000
        case .reader, .pooledReader, .copier, .immutable, .scratch, .builder, .overlay: 5000
        }
    }
}
