import Glibc
import Raft
import SQLite

/// The file `tree.db-checkpoint`, which tells at start-up whether `tree.db` is consistent without its WAL.
///
/// After a crash the WAL may be gone because a `sqlite3` shell checkpointed it, or because it was deleted. A deleted WAL is
/// harmless, as the log holds its changes, unless a checkpoint had copied part of it: then `tree.db` mixes pages of two
/// transactions, all with valid checksums. The marker limits the full verification that finds this to the starts that need it.
///
/// The marker is empty during a checkpoint, then holds the applied index, and is removed when the WAL is truncated. It is not
/// synced: it guards against a second fault after a crash of the process, and nothing else depends on it.
struct CheckpointMarker {
    private let database: String
    private var path: String { database + "-checkpoint" }
    private var walBytes: Int { FileOperations.size(database + "-wal") ?? 0 }

    /// The WAL header and one frame.
    private static let smallestCommitBytes = 32 + 24 + 4096

    init(of database: String) { self.database = database }

    var exists: Bool { FileOperations.exists(path) }

    /// True if the WAL is gone and the file, as `connection` shows it, may contain only part of it.
    func needsVerification(_ connection: Connection) -> Bool {
        guard walBytes < CheckpointMarker.smallestCommitBytes, exists else { return false }
        // Anything unreadable is left to the verification, which reports it.
        guard let recorded = read().flatMap({ Int64($0) }),
            let applied = try? connection.integer("SELECT applied_index FROM state")
        else { return true }
        return applied < recorded
    }

    /// Runs a checkpoint and records it.
    ///
    /// - Parameter applied: The applied index of the last commit; nil if unknown.
    func checkpoint(
        _ connection: Connection, _ mode: Connection.CheckpointMode, applied: Index?, timeoutMilliseconds: Int32 = 0
    ) throws(StorageError) -> Connection.Checkpoint {
        // Temporary copies of the tree are discarded after a crash.
        let isRecorded = database.hasSuffix("/tree.db")
        if isRecorded, walBytes > 0 { try write("") }
        let result = try mapErrors { () throws(SQLiteError) in
            try connection.checkpoint(mode, timeoutMilliseconds: timeoutMilliseconds)
        }
        guard isRecorded else { return result }
        // A WAL that was removed while the server runs has no size either, and may be only partly checkpointed.
        if walBytes == 0, result.isComplete {
            try FileOperations.remove(path)
        } else if let applied {
            try write("\(applied.value)")
        }
        return result
    }

    private func read() -> String? {
        guard let files = FileSystem.simulated else { return FileOperations.readSystemFile(path) }
        return files.read(path, 0, 32).map { String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self) }
    }

    /// A full disk or a lack of file descriptors must not prevent the checkpoint, which may be what relieves the disk.
    private func write(_ text: String) throws(StorageError) {
        if let files = FileSystem.simulated {
            // A simulated file cannot be truncated, so a zero byte ends the text.
            let code = files.overwrite(path, Array(text.utf8) + [0])
            if code == 0 || SQLiteError.isOutOfSpace(systemError: code) { return }
            throw FileOperations.makeError("cannot write \(path)", code)
        }
        let descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0o600)
        guard descriptor >= 0 else {
            let code = errno
            if SQLiteError.isOutOfSpace(systemError: code) || code == EMFILE || code == ENFILE { return }
            // The directory was removed; the server keeps serving reads.
            if code == ENOENT { return }
            throw FileOperations.makeError("cannot write \(path)", code)
        }
        defer { close(descriptor) }
        do {
            try FileOperations.writeAll(Array(text.utf8)[...], to: descriptor, name: path)
        } catch .diskFull {
            // An empty marker only costs a verification.
        } catch { throw error }
    }
}
