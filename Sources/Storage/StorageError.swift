import SQLite

/// Why the data directory cannot be used, or not now.
package enum StorageError: Error, CustomStringConvertible, Sendable {
    /// Somebody has to do something first; the text says what.
    case refused(String)
    /// No room on the disk. Nothing is damaged; it may work again later.
    case diskFull(String)
    /// Another program has a write transaction open on this file. It may work again later.
    case locked(file: String)
    /// This file was removed, moved away or replaced while it was in use. It may come back.
    case removed(file: String)
    /// A broken promise of disk or code: which file, where in it, what is wrong.
    case damaged(file: String, place: String, reason: String)
    /// SQLite or the system failed in a way that is not retried.
    case failed(String)

    package init(_ error: SQLiteError) {
        if error.isDiskFull {
            self = .diskFull(error.description)
        } else if error.isLocked {
            self = .locked(file: error.file)
        } else if error.isDamage {
            self = .damaged(file: error.file, place: error.sql ?? "the file", reason: error.message)
        } else {
            self = .failed(error.description)
        }
    }

    package init(_ error: Migrator.Failure) {
        switch error {
        case .sqlite(let error): self.init(error)
        case .newer: self = .refused(error.description)
        }
    }

    /// What is in the way, if it may pass: then whoever writes tries again.
    package var hindrance: Hindrance? {
        switch self {
        case .diskFull: .noRoom
        case .locked: .locked
        case .removed: .removed
        case .refused, .damaged, .failed: nil
        }
    }

    /// For a tree that cannot be proven: the log, a backup or the other members have what it should hold.
    static let waysOutOfDamage =
        "restore a backup, rebuild it with etcliteutl replay, or remove this member from its cluster and add it again"

    /// For a WAL of the log that is damaged.
    static let wayAroundLog = "etcliteutl backup --tree-only saves the keys without it, up to some of the last changes"

    package var description: String {
        switch self {
        case .refused(let text): text
        case .diskFull(let text): "no space left on the device: \(text)"
        case .locked(let file): "another program has a write transaction open on \(file); end it, and try again"
        case .removed(let file): "\(file) was removed while it was in use"
        case .damaged(let file, let place, let reason): "\(file) is damaged at \(place): \(reason)"
        case .failed(let text): text
        }
    }
}

/// Why a member cannot write to its files now, though nothing is wrong with what they hold.
package enum Hindrance: Sendable { case noRoom, locked, removed }

/// Runs `body` and turns SQLite's errors into storage errors.
func storing<Value>(_ body: () throws(SQLiteError) -> Value) throws(StorageError) -> Value {
    do { return try body() } catch { throw StorageError(error) }
}
