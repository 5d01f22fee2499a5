/// The reason why the data directory cannot be used, permanently or for now.
package enum StorageError: Error, CustomStringConvertible, Sendable {
    /// The operation cannot proceed as things are; the text gives the reason or the remedy.
    case rejected(String)
    /// A later release wrote the data, which is intact. The text says what has that format.
    case newerFormat(String)
    /// The disk is full. Nothing is corrupt, and a retry may succeed.
    case diskFull(String)
    /// Another program has a write transaction open on this file. A retry may succeed.
    case locked(file: String)
    /// The file was removed, moved or replaced while in use. It may be put back.
    case removed(file: String)
    /// Corruption or a violated invariant: the file, the location in it, and the problem.
    case corrupted(file: String, location: String, reason: String)
    /// SQLite failed in a way that no other case covers. It is not retried.
    case sqlite(SQLiteResult)
    /// The system failed in a way that is not retried.
    case failed(String)

    /// Classifies a result of SQLite. For the parameters, see `SQLiteResult`.
    package init(extendedCode: Int32, message: String, file: String, sql: String? = nil, systemError: Int32 = 0) {
        let error = SQLiteResult(
            extendedCode: extendedCode, message: message, file: file, sql: sql, systemError: systemError)
        // A stale page has brought back a row. Healing checks the file before it replaces it.
        let isStaleRow = extendedCode == ResultCode.constraintPrimaryKey && error.file.hasSuffix("/member/tree.db")
        if error.isDiskFull {
            self = .diskFull(error.description)
        } else if error.isLocked {
            self = .locked(file: error.file)
        } else if error.isCorruption || isStaleRow {
            // A long statement would bury the rest of the message.
            let location = error.sql.map { $0.utf8.count > 100 ? "one of its pages" : $0 }
            self = .corrupted(file: error.file, location: location ?? "the file", reason: error.message)
        } else {
            self = .sqlite(error)
        }
    }

    package var isNewerFormat: Bool { if case .newerFormat = self { true } else { false } }

    /// Whether the file system is unfit for a database in WAL mode.
    package var lacksSharedMappings: Bool {
        if case .sqlite(let result) = self { result.lacksSharedMappings } else { false }
    }

    package var isCorruption: Bool { if case .corrupted = self { true } else { false } }

    package var description: String {
        switch self {
        case .rejected(let text): text
        case .newerFormat(let text):
            "\(text): this release does not support it, and a finalized upgrade cannot be rolled back. Use the newer release. "
                + "To see which one the other members have, run: etclitectl upgrade status"
        case .diskFull(let text): "no space left on the device: \(text)"
        case .locked(let file): "another program has a write transaction open on \(file); end it, and try again"
        case .removed(let file): "\(file) was removed while it was in use"
        case .corrupted(let file, let location, let reason): "\(file) is corrupt at \(location): \(reason)"
        case .sqlite(let result): result.description
        case .failed(let text): text
        }
    }
}
