import Codec
import Members
import SQLite

/// The reason why the data directory cannot be used, permanently or for now.
package enum StorageError: Error, CustomStringConvertible, Sendable {
    /// The operation cannot proceed as things are; the text gives the reason or the remedy.
    case rejected(String)
    /// The disk is full. Nothing is corrupt, and a retry may succeed.
    case diskFull(String)
    /// Another program has a write transaction open on this file. A retry may succeed.
    case locked(file: String)
    /// The file was removed, moved or replaced while in use. It may be put back.
    case removed(file: String)
    /// Corruption or a violated invariant: the file, the location in it, and the problem.
    case corrupted(file: String, location: String, reason: String)
    /// SQLite or the system failed in a way that is not retried.
    case failed(String)

    package init(_ error: SQLiteError) {
        // SQLITE_CONSTRAINT_PRIMARYKEY: a stale page has brought back a row. Healing checks the file before it replaces it.
        let isStaleRow = error.extendedCode == 1555 && error.file.hasSuffix("/member/tree.db")
        if error.isDiskFull {
            self = .diskFull(error.description)
        } else if error.isLocked {
            self = .locked(file: error.file)
        } else if error.isCorruption || isStaleRow {
            // A long statement would bury the rest of the message.
            let location = error.sql.map { $0.utf8.count > 100 ? "one of its pages" : $0 }
            self = .corrupted(file: error.file, location: location ?? "the file", reason: error.message)
        } else {
            self = .failed(error.description)
        }
    }

    package init(_ error: Migrator.MigrationError) {
        switch error {
        case .sqlite(let error): self.init(error)
        case .newer(let file, let found, _):
            self = .rejected("\(file) has a newer format, with schema number \(found): \(FormatVersion.advice)")
        case .unknown: self = .rejected(error.description)
        }
    }

    package var isCorruption: Bool { if case .corrupted = self { true } else { false } }

    /// The cause of a transient error, after which the writer retries; nil for a permanent error.
    package var writeStall: WriteStall? {
        switch self {
        case .diskFull: .diskFull
        case .locked: .locked
        case .removed: .removed
        case .rejected, .corrupted, .failed: nil
        }
    }

    /// The remedy for a state database that fails verification.
    package static let corruptionRemedy =
        "restore a backup, rebuild it with etcliteutl replay, or remove this member from its cluster and add it again"

    /// The remedy for a corrupt log or log WAL.
    package static let corruptLogRemedy = "etcliteutl salvage saves the keys, and reports whether writes may be missing"

    package var description: String {
        switch self {
        case .rejected(let text): text
        case .diskFull(let text): "no space left on the device: \(text)"
        case .locked(let file): "another program has a write transaction open on \(file); end it, and try again"
        case .removed(let file): "\(file) was removed while it was in use"
        case .corrupted(let file, let location, let reason): "\(file) is corrupt at \(location): \(reason)"
        case .failed(let text): text
        }
    }
}

/// Runs `body` and converts SQLite errors to storage errors.
package func mapErrors<Value>(_ body: () throws(SQLiteError) -> Value) throws(StorageError) -> Value {
    do { return try body() } catch { throw StorageError(error) }
}
