import CSQLite
import CVFS

/// A connection to one database file. Not Sendable: it is confined to the thread that opened it or took it over.
package final class Connection {
    private(set) var handle: OpaquePointer?
    /// Raw handles, because a `Statement` would retain this connection.
    private var begin: OpaquePointer?
    private var commit: OpaquePointer?
    private var interruption: Interruption?
    private(set) lazy var hooks = MainFileHooks()
    package let path: String
    let profile: ConnectionProfile
    /// Whether the open flags or the file's permissions make the connection read-only.
    private var isReadOnly = true

    /// Opens `path` with the settings of `profile`. A writer creates a missing file; a reader throws.
    ///
    /// - Parameters:
    ///   - earlier: The contents for the `overlay` profile.
    ///   - original: The file that errors name, if `path` is a temporary copy.
    package init(
        _ path: String, as profile: ConnectionProfile, showing earlier: (any EarlierFile)? = nil,
        copyOf original: String? = nil
    ) throws(StorageError) {
        self.path = original ?? path
        self.profile = profile
        var flags = SQLITE_OPEN_NOMUTEX | SQLITE_OPEN_URI
        flags |= profile.opensReadOnly ? SQLITE_OPEN_READONLY : SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE
        guard etclite_vfs_register() == SQLITE_OK else {
            throw StorageError(extendedCode: SQLITE_ERROR, message: "cannot register the SQLite VFS", file: path)
        }
        let uri = "file:" + Connection.escape(path) + (profile == .immutable ? "?immutable=1" : "")
        let result = sqlite3_open_v2(uri, &handle, flags, profile == .overlay ? "etclite-overlay" : "etclite")
        guard result == SQLITE_OK else {
            let error = makeError(result, sql: nil)
            close()
            throw error
        }
        sqlite3_extended_result_codes(handle, 1)
        sqlite3_busy_timeout(handle, profile.busyTimeoutMilliseconds)
        // A malicious file must not be able to run code through its schema.
        _ = etclite_sqlite_distrust_schema(handle)
        if !profile.opensReadOnly { _ = etclite_sqlite_persist_wal(handle) }
        if profile == .durableWriter || profile == .stateWriter { etclite_wal_keep_locks(handle, 1) }
        if profile == .stateWriter || profile == .segmentWriter { _ = etclite_sqlite_reserve_page_checksum(handle) }
        isReadOnly = sqlite3_db_readonly(handle, "main") == 1
        do throws(StorageError) {
            if let earlier { try show(earlier) }
            for pragma in profile.pragmas {
                // This pragma would write a page, and the disk may be full.
                if pragma == ConnectionProfile.incrementalVacuumPragma, try pageCount() > 0 { continue }
                try execute(pragma)
            }
            // Only now, because a defensive connection cannot turn its journal off.
            _ = etclite_sqlite_defensive(handle, 1)
            if !isReadOnly, sqlite3_db_readonly(handle, "main") == 1 { throw readOnlyHeaderError(nil) }
            // A newly created file has no WAL yet, so this has no effect on it.
            if profile == .durableWriter { etclite_wal_coalesce(handle) }
            // The first read of a new file creates its WAL.
            if profile == .stateWriter { try execute("SELECT 1 FROM sqlite_schema LIMIT 1") }
        } catch {
            close()
            throw error
        }
    }

    deinit { close() }

    /// Opens a file, runs one or more statements, and closes it.
    package static func execute(_ sql: String, in path: String, as profile: ConnectionProfile) throws(StorageError) {
        let connection = try Connection(path, as: profile)
        defer { connection.close() }
        try connection.execute(sql)
    }

    /// Closes the connection; no statement may be used afterwards. After a checkpoint, a writer leaves an empty WAL
    /// that keeps its file size.
    package func close() {
        for statement in [begin, commit] { sqlite3_finalize(statement) }
        begin = nil
        commit = nil
        if let handle {
            // Roll back before releasing the locks; afterwards it would also undo another writer's first write.
            rollBack()
            // A statement that is still alive would otherwise keep the locks and block the next writer.
            etclite_wal_keep_locks(handle, 0)
            _ = etclite_vfs_observe_overwrites(handle, nil, nil)
            sqlite3_close_v2(handle)
        }
        handle = nil
    }

    /// Frees the clean pages in SQLite's cache. The kernel's page cache still has them.
    package func releaseCacheMemory() { _ = sqlite3_db_release_memory(handle) }

    /// Makes statements on this connection fail soon after `shouldInterrupt` returns true. It is polled every few
    /// thousand VM steps.
    package func interrupt(when shouldInterrupt: @escaping () -> Bool) {
        let interruption = Interruption(shouldInterrupt)
        self.interruption = interruption
        sqlite3_progress_handler(
            handle, 5000,
            { context in
                guard let context else { return 0 }
                return Unmanaged<Interruption>.fromOpaque(context).takeUnretainedValue().shouldInterrupt() ? 1 : 0
            }, Unmanaged.passUnretained(interruption).toOpaque())
    }

    /// The context of the progress handler. The connection retains it.
    private final class Interruption {
        let shouldInterrupt: () -> Bool
        init(_ shouldInterrupt: @escaping () -> Bool) { self.shouldInterrupt = shouldInterrupt }
    }

    /// Runs one or more statements and discards their results.
    package func execute(_ sql: String) throws(StorageError) {
        let result = sqlite3_exec(handle, sql, nil, nil, nil)
        guard result == SQLITE_OK else { throw makeError(result, sql: sql) }
    }

    /// Runs SQL that may edit `sqlite_schema`, which is otherwise forbidden.
    func executeMigration(_ sql: String) throws(StorageError) {
        _ = etclite_sqlite_defensive(handle, 0)
        defer {
            // A failure may have skipped the migration's own reset.
            try? execute("PRAGMA writable_schema = RESET")
            _ = etclite_sqlite_defensive(handle, 1)
        }
        try execute(sql)
    }

    package func prepare(_ sql: String) throws(StorageError) -> Statement {
        var statement: OpaquePointer?
        let result = sqlite3_prepare_v3(handle, sql, -1, UInt32(SQLITE_PREPARE_PERSISTENT), &statement, nil)
        guard result == SQLITE_OK, let statement else { throw makeError(result, sql: sql) }
        return Statement(statement, sql: sql, connection: self)
    }

    /// Runs a query without parameters and calls `body` for each row.
    package func forEachRow(_ sql: String, _ body: (Statement) throws(StorageError) -> Void) throws(StorageError) {
        let rows = try prepare(sql)
        defer { rows.reset() }
        while try rows.step() { try body(rows) }
    }

    /// Runs `body` in a transaction that commits on success and rolls back on error.
    package func transaction<Value>(_ body: () throws(StorageError) -> Value) throws(StorageError) -> Value {
        try runCached(&begin, "BEGIN IMMEDIATE")
        do {
            let value = try body()
            try runCached(&commit, "COMMIT")
            return value
        } catch {
            rollBack()
            throw error
        }
    }

    /// Runs a statement that is prepared only once: with a single client, every microsecond around the fsync adds to
    /// the latency.
    private func runCached(_ cached: inout OpaquePointer?, _ sql: String) throws(StorageError) {
        if cached == nil {
            let result = sqlite3_prepare_v3(handle, sql, -1, UInt32(SQLITE_PREPARE_PERSISTENT), &cached, nil)
            guard result == SQLITE_OK else { throw makeError(result, sql: sql) }
        }
        let result = sqlite3_step(cached)
        guard result == SQLITE_DONE else {
            let error = makeError(result, sql: sql)
            sqlite3_reset(cached)
            throw error
        }
        sqlite3_reset(cached)
    }

    package var isInTransaction: Bool { handle != nil && sqlite3_get_autocommit(handle) == 0 }

    /// Rolls back the open transaction, if any. Some errors make SQLite roll back by itself.
    package func rollBack() {
        if sqlite3_get_autocommit(handle) == 0 { sqlite3_exec(handle, "ROLLBACK", nil, nil, nil) }
    }

    /// The first column of the first row; nil if there is no row or the value is NULL.
    package func integer(_ sql: String) throws(StorageError) -> Int64? { try prepare(sql).firstInteger() }

    package func text(_ sql: String) throws(StorageError) -> String? {
        let statement = try prepare(sql)
        return try statement.step() && !statement.isNull(0) ? statement.text(0) : nil
    }

    /// The progress of a checkpoint, in WAL frames.
    package struct Checkpoint: Sendable {
        package let frames: Int
        package let copied: Int
        /// Whether all committed frames are in the database file and synced.
        package var isComplete: Bool { frames == copied }
    }

    package enum CheckpointMode: Sendable {
        /// Copies the frames that no reader blocks, without waiting.
        case passive
        /// Waits for the readers that keep frames from being copied.
        case full
        /// Waits for readers, so that the next commit restarts the WAL from its beginning.
        case restart
        /// Like `restart`, and also truncates the WAL to zero bytes.
        case truncate

        var constant: Int32 {
            switch self {
            case .passive: SQLITE_CHECKPOINT_PASSIVE
            case .full: SQLITE_CHECKPOINT_FULL
            case .restart: SQLITE_CHECKPOINT_RESTART
            case .truncate: SQLITE_CHECKPOINT_TRUNCATE
            }
        }
    }

    /// Runs a checkpoint. A blocking reader is not an error; the result reports the progress. See
    /// sqlite.org/c3ref/wal_checkpoint_v2.html.
    @discardableResult
    package func checkpoint(_ mode: CheckpointMode, timeoutMilliseconds: Int32 = 0) throws(StorageError) -> Checkpoint {
        var frames: Int32 = 0
        var copied: Int32 = 0
        sqlite3_busy_timeout(handle, timeoutMilliseconds)
        defer { sqlite3_busy_timeout(handle, ConnectionProfile.durableWriter.busyTimeoutMilliseconds) }
        let result = sqlite3_wal_checkpoint_v2(handle, nil, mode.constant, &frames, &copied)
        guard result == SQLITE_OK || result & 0xff == SQLITE_BUSY else { throw makeError(result, sql: "checkpoint") }
        // A concurrent checkpoint by another connection leaves both counts at -1. The result must not be complete in
        // that case.
        return Checkpoint(frames: Int(max(frames, 0)), copied: result == SQLITE_OK ? Int(max(copied, 0)) : Int(copied))
    }

    /// Installs a WAL hook that tracks the number of frames after each commit.
    package func countFrames() -> FrameCounter { FrameCounter(handle) }

    /// The pages that transactions have written since the last call, not counting checkpoints
    /// (sqlite.org/c3ref/c_dbstatus_options.html).
    package func takePagesWritten() -> Int {
        var pages: Int32 = 0
        var unused: Int32 = 0
        _ = sqlite3_db_status(handle, SQLITE_DBSTATUS_CACHE_WRITE, &pages, &unused, 1)
        return Int(pages)
    }

    package func pageBytes() throws(StorageError) -> Int { Int(try integer("PRAGMA page_size") ?? 4096) }

    package func pageCount() throws(StorageError) -> Int { Int(try integer("PRAGMA page_count") ?? 0) }

    package func freePageCount() throws(StorageError) -> Int { Int(try integer("PRAGMA freelist_count") ?? 0) }

    package func bytesInUse() throws(StorageError) -> Int { try max(0, pageCount() - freePageCount()) * pageBytes() }

    package var changes: Int { Int(sqlite3_changes64(handle)) }

    func makeError(_ result: Int32, sql: String?) -> StorageError {
        let extended = handle == nil ? result : sqlite3_extended_errcode(handle)
        if extended == SQLITE_READONLY, !isReadOnly { return readOnlyHeaderError(sql) }
        var message = handle == nil ? String(cString: sqlite3_errstr(result)) : String(cString: sqlite3_errmsg(handle))
        if extended == pageChecksumErrorCode {
            message = "the checksum of page \(etclite_page_checksum_corrupt_page()) is wrong"
        }
        let code = extended & 0xff == result & 0xff ? extended : result
        var systemError = handle == nil ? 0 : sqlite3_system_errno(handle)
        // SQLITE_IOERR_WRITE may mean an exceeded disk quota, but the connection does not record that errno.
        if code == ResultCode.ioErrorWrite, systemError == 0, let handle {
            systemError = etclite_sqlite_write_errno(handle, sql == "checkpoint" ? 1 : 0)
        }
        return StorageError(extendedCode: code, message: message, file: path, sql: sql, systemError: systemError)
    }

    /// The error for a header whose write version is too high (sqlite.org/fileformat.html, 1.3.3). SQLite would read
    /// such a file but reject every write, on every start. The effect is delayed while page 1 is in the WAL.
    private func readOnlyHeaderError(_ sql: String?) -> StorageError {
        StorageError(
            extendedCode: SQLITE_CORRUPT, message: "the file header allows only a later SQLite version to write",
            file: path,
            sql: sql)
    }

    /// Percent-encodes a path for a `file:` URI (sqlite.org/uri.html).
    static func escape(_ path: String) -> String {
        let hex = Array("0123456789abcdef")
        // Add an empty authority, because two leading slashes in the path would be parsed as one.
        var escaped = path.hasPrefix("/") ? "//" : ""
        for byte in path.utf8 {
            switch byte {
            case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "/"), UInt8(ascii: "."), UInt8(ascii: "-"),
                UInt8(ascii: "_"):
                escaped.unicodeScalars.append(Unicode.Scalar(byte))
            default:
                escaped += "%"
                escaped.append(hex[Int(byte >> 4)])
                escaped.append(hex[Int(byte & 15)])
            }
        }
        return escaped
    }
}

/// `SQLITE_IOERR_DATA`, a macro that Swift does not import: a page's checksum is wrong.
let pageChecksumErrorCode: Int32 = 10 | 32 << 8

/// The number of frames in the WAL after the last commit of a connection (sqlite.org/c3ref/wal_hook.html).
package final class FrameCounter {
    package private(set) var frames = 0

    init(_ handle: OpaquePointer?) {
        // The counter outlives the hook: its owner keeps it for the lifetime of the connection.
        _ = sqlite3_wal_hook(
            handle,
            { context, _, _, frames in
                if let context {
                    Unmanaged<FrameCounter>.fromOpaque(context).takeUnretainedValue().frames = Int(frames)
                }
                return SQLITE_OK
            }, Unmanaged.passUnretained(self).toOpaque())
    }
}
