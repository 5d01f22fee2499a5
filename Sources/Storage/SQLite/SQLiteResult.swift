import CSQLite
import Glibc

/// A failed call to SQLite, with the file and statement involved. `StorageError` classifies it. For the codes, see
/// sqlite.org/rescode.html.
package struct SQLiteResult: CustomStringConvertible, Sendable {
    /// The primary result code (`SQLITE_FULL`, `SQLITE_CORRUPT`, …).
    package var code: Int32 { extendedCode & 0xff }
    /// The extended result code (`SQLITE_IOERR_FSYNC`, …).
    package let extendedCode: Int32
    /// SQLite's error message.
    package let message: String
    /// The database file.
    package let file: String
    /// The failed statement, if any.
    package let sql: String?
    /// The `errno` of the failed system call; 0 if there was none.
    package let systemError: Int32

    /// Whether the disk is full or the user's quota is exceeded. The transaction was rolled back, nothing is corrupt,
    /// and a retry may succeed.
    ///
    /// False for an fsync that failed for lack of space: the kernel may have dropped the dirty pages, and a retry would
    /// not notice.
    package var isDiskFull: Bool {
        code == SQLITE_FULL || isWALIndexOutOfSpace
            || (code == SQLITE_IOERR && !isFailedSync && SQLiteResult.isOutOfSpace(systemError: systemError))
    }

    /// `SQLITE_BUSY`: another program has a write transaction open on the file.
    package var isLocked: Bool { code == SQLITE_BUSY }

    /// `SQLITE_IOERR_SHMSIZE`: the WAL index (`-shm`) could not grow. SQLite does not keep the errno, but a full disk
    /// is the only likely cause.
    private var isWALIndexOutOfSpace: Bool { extendedCode == ResultCode.ioErrorSharedMemorySize }

    /// Whether the WAL index (`-shm`) could not be mapped, although there was memory. 9p and some FUSE file systems have
    /// no shared, writable mappings.
    var lacksSharedMappings: Bool { extendedCode == ResultCode.ioErrorSharedMemoryMap && systemError != ENOMEM }

    /// `EFBIG` comes from the process's file size limit, `ulimit -f`.
    package static func isOutOfSpace(systemError: Int32) -> Bool { [ENOSPC, EDQUOT, EFBIG].contains(systemError) }

    /// A failed write, truncation or sync, or a file that there was no space to create.
    var isFailedWrite: Bool {
        extendedCode == ResultCode.ioErrorWrite || extendedCode == ResultCode.ioErrorTruncate || isFailedSync
            || SQLiteResult.isOutOfSpace(systemError: systemError)
    }

    private var isFailedSync: Bool {
        extendedCode == ResultCode.ioErrorFsync || extendedCode == ResultCode.ioErrorDirectoryFsync
    }

    /// Whether the file is corrupt or not a database.
    package var isCorruption: Bool {
        code == SQLITE_CORRUPT || code == SQLITE_NOTADB || extendedCode == pageChecksumErrorCode
    }

    package var description: String {
        var text = "\(file): \(message) (SQLite \(extendedCode)"
        if systemError != 0 { text += ", errno \(systemError)" }
        text += ")"
        // The error code alone would not tell an operator how serious this is.
        if isFailedSync { text += ": the disk has failed to store what was written" }
        if lacksSharedMappings { text += ": its file system cannot map a file for shared writing, which SQLite needs" }
        if let sql { text += " in: \(sql)" }
        return text
    }
}
