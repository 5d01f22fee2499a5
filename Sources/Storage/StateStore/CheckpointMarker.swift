import Codec
import Glibc
import Raft
import SQLite
import StorageFiles

/// The file `tree.db-checkpoint`, which tells at start-up whether `tree.db` can mix pages of two transactions.
///
/// Such pages all have valid checksums, so only a full verification finds them. They arise in one way: a checkpoint has
/// copied frames that the WAL no longer has, because of a bit flip or because the WAL was deleted. Frames that no
/// checkpoint has reached may be lost freely, as they are in a power loss, because the Raft log has their changes.
///
/// The invariant: **before a checkpoint copies anything, the WAL is synced and then the marker durably names the WAL's
/// end.** So
///
/// - a WAL of the marker's generation is sufficient if it is valid up to that end, and a power loss cannot make it
///   shorter;
/// - a WAL of another generation was started after a complete checkpoint, and nothing has been copied from it;
/// - without a WAL, the last checkpoint must have been completed, by this program or by a `sqlite3` shell.
///
/// A marker that is missing or unreadable proves nothing about a WAL.
package struct CheckpointMarker {
    package enum Finding {
        case consistent
        /// The file may contain pages of transactions that the WAL has lost.
        case mayBeMixed
        case unknown
    }

    private struct Record: Equatable {
        /// No checkpoint has copied a frame after this position. Nil if unknown.
        var end: WALPosition?
        /// The applied index that the file shows once it has all of that WAL: nil during a checkpoint, 0 after a
        /// complete one.
        var applied: UInt64?

        var isComplete: Bool { applied == 0 }

        /// Fixed, so that overwriting a record needs no space, and within one sector.
        static let bytes = 80

        init(end: WALPosition?, applied: UInt64?) {
            self.end = end
            self.applied = applied
        }

        /// Anything invalid reads as a checkpoint in progress at an unknown position.
        init(_ text: String) {
            self.init(end: nil, applied: nil)
            let fields = text.split(separator: " ")
            guard fields.count >= 3, let generation = UInt64(fields[0], radix: 16), let frames = Int(fields[1]) else {
                return
            }
            let record = Record(end: WALPosition(generation: generation, frames: frames), applied: UInt64(fields[2]))
            if record.text == text { self = record }
        }

        var text: String {
            guard let end else { return "" }
            let fields = "\(String(end.generation, radix: 16)) \(end.frames) \(applied.map { "\($0)" } ?? "-")"
            var sum = CRC32C()
            sum.update(Array(fields.utf8))
            let line = "\(fields) \(String(sum.value, radix: 16))"
            return line + String(repeating: " ", count: Record.bytes - 1 - line.utf8.count) + "\n"
        }
    }

    private let database: String
    private var path: String { database + "-checkpoint" }
    private var walBytes: Int { FileOperations.size(database + "-wal") ?? 0 }
    /// Temporary copies of the state database are discarded after a crash.
    private var isKept: Bool { database.hasSuffix("/tree.db") }

    /// The WAL header and one frame.
    private static let smallestCommitBytes = 32 + 24 + 4096

    package init(of database: String) { self.database = database }

    var exists: Bool { FileOperations.exists(path) }

    /// Whether the marker names the end of a WAL, so that `inspect` has an answer.
    var hasPosition: Bool { read()?.end != nil }

    /// Compares the marker with the file, which `connection` reads together with its WAL.
    ///
    /// - Parameter wal: The end of the frames that SQLite accepts; nil if the WAL is missing or has no valid header.
    package func inspect(_ connection: Connection, wal: WALPosition?) -> Finding {
        guard let record = read() else { return .unknown }
        if let end = record.end, let wal {
            return wal.generation != end.generation || wal.frames >= end.frames ? .consistent : .mayBeMixed
        }
        if record.end == nil, walBytes >= Self.smallestCommitBytes { return .unknown }
        if record.isComplete { return .consistent }
        // Anything unreadable is left to the verification, which reports it.
        guard let recorded = record.applied, let applied = try? connection.integer("SELECT applied_index FROM state"),
            UInt64(clamping: applied) >= recorded
        else { return .mayBeMixed }
        return .consistent
    }

    /// Creates a missing marker while the WAL is empty, so that it covers the commits before the first checkpoint.
    func createIfMissing(_ connection: Connection) throws(StorageError) {
        guard isKept, !exists, let end = connection.walEnd?.position, end.frames == 0 else { return }
        // Otherwise a power loss could undo the truncation of a WAL that was checkpointed.
        try connection.syncWAL()
        try write(Record(end: end, applied: 0), isDurable: true)
    }

    /// Runs a checkpoint and records it. The file must be known to be consistent with its WAL.
    ///
    /// - Parameter applied: The applied index of the last commit; nil if unknown.
    func checkpoint(
        _ connection: Connection, _ mode: Connection.CheckpointMode, applied: Index?, timeoutMilliseconds: Int32 = 0
    ) throws(StorageError) -> Connection.Checkpoint {
        func run(_ mode: Connection.CheckpointMode) throws(StorageError) -> Connection.Checkpoint {
            try connection.checkpoint(mode, timeoutMilliseconds: timeoutMilliseconds)
        }
        guard isKept else { return try run(mode) }
        let wal = connection.walEnd
        let isEmpty = wal?.position.frames == 0
        if isEmpty, walBytes == 0, read()?.isComplete != false { return try run(mode) }
        if isEmpty || wal?.isCheckpointed != true { try connection.syncWAL() }
        if wal?.isCheckpointed != true { try write(Record(end: wal?.position, applied: nil), isDurable: true) }
        // A power loss must not leave an empty WAL beside the record of a checkpoint in progress, so truncation is a
        // second step.
        let result = try run(mode == .truncate ? .full : mode)
        // A partial checkpoint of a file that has applied nothing must not read as complete.
        let record = Record(end: wal?.position, applied: result.isComplete ? 0 : applied.map { max(1, $0.value) })
        try write(record, isDurable: mode == .truncate)
        return mode == .truncate && result.isComplete ? try run(.truncate) : result
    }

    /// For a file that needs nothing from a WAL.
    func remove() throws(StorageError) { try FileOperations.remove(path) }

    private func read() -> Record? {
        guard exists else { return nil }
        guard let files = FileSystem.simulated else { return Record(FileOperations.readSystemFile(path) ?? "") }
        return Record(String(decoding: files.read(path, 0, Record.bytes) ?? [], as: UTF8.self))
    }

    /// A full disk or a lack of file descriptors must not prevent the checkpoint, which may be what relieves the disk.
    /// The marker is then left in a state that proves nothing.
    private func write(_ record: Record, isDurable: Bool) throws(StorageError) {
        // A new marker gets its name last, because an empty one would cost a verification.
        let target = exists ? path : path + ".partial"
        if record.end != nil,
            try Self.overwrite(target, with: Array(record.text.utf8), isDurable: isDurable || target != path)
        {
            if target == path { return }
            do { return try FileOperations.rename(target, to: path) } catch .diskFull {} catch { throw error }
        }
        try FileOperations.remove(path + ".partial")
        if record.isComplete { return try remove() }
        // Truncating needs neither space nor a descriptor.
        if FileSystem.simulated == nil { _ = truncate(path, 0) } else { try remove() }
        _ = try Self.overwrite(path, with: [], isDurable: true)
    }

    /// Returns false for a lack of space or descriptors, and if the directory was removed, after which the server still
    /// serves reads.
    private static func overwrite(_ path: String, with bytes: [UInt8], isDurable: Bool) throws(StorageError) -> Bool {
        var code: Int32 = 0
        if let files = FileSystem.simulated {
            code = files.overwrite(path, bytes)
            if code == 0, isDurable { try FileOperations.synchronize(path) }
        } else {
            let descriptor = open(path, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0o600)
            defer { if descriptor >= 0 { close(descriptor) } }
            // A short write sets no error.
            errno = descriptor < 0 ? errno : ENOSPC
            if descriptor < 0 || pwrite(descriptor, bytes, bytes.count, 0) != bytes.count
                || isDurable && !DiskProgress.sync(descriptor, isDataOnly: true)
            {
                code = errno
            }
        }
        if code == 0 { return true }
        if SQLiteResult.isOutOfSpace(systemError: code) || [EMFILE, ENFILE, ENOENT].contains(code) { return false }
        throw FileOperations.makeError("cannot write \(path)", code)
    }
}
