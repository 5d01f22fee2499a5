import HistoryStore
import Raft
import SQLite
import StateStore
import StateTransfer
import StorageFiles

/// A file of an archive that a member has fetched and decompressed, to compare it with another. Its temporary files
/// end with it. Confined to one thread.
final class ArchivedCopy {
    /// The plain SQLite file.
    private let path: String
    private let file: HistoryFile
    private let cancellation: CancellationToken
    /// Nil if the archived file is read in place.
    private let temporaryPath: String?

    /// - Parameter scratch: See `ArchiveSite.scratchPath`.
    /// - Throws: `corrupted` if the file is truncated or altered.
    init(_ entry: ArchiveListing.Entry, at site: ArchiveSite, scratch: String, _ cancellation: CancellationToken)
        throws(StorageError)
    {
        let download = entry.file.isCompressed ? scratch + ".zst" : scratch
        for path in [scratch, download] { try FileOperations.remove(path) }
        try site.makeScratchDirectory()
        var isKept = false
        defer { if !isKept { try? FileOperations.remove(download) } }
        let stored = try site.reader.fetch(entry, in: site.directory, scratch: download, cancellation)
        if entry.file.isCompressed { try Zstd.decompress(stored, to: scratch, cancellation) }
        isKept = !entry.file.isCompressed
        file = entry.file
        path = entry.file.isCompressed ? scratch : stored
        temporaryPath = path == scratch ? scratch : nil
        self.cancellation = cancellation
    }

    deinit { if let temporaryPath { try? FileOperations.remove(temporaryPath) } }

    /// Reads every page of a segment. The result must not outlive this copy.
    func segment() throws(StorageError) -> Segment { try Segment.verified(file, at: path, cancellation) }

    /// Verifies a base snapshot, and returns its state.
    func baseState() throws(StorageError) -> StateMark {
        _ = try BackupFile.verify(path, threads: .one, cancellation)
        return StateMark(try BackupFile.readMetadata(path).1)
    }
}

extension Segment {
    /// Opens a closed segment that is not compressed, and reads every page.
    static func verified(_ file: HistoryFile, at path: String, _ cancellation: CancellationToken) throws(StorageError)
        -> Segment
    {
        try FileOperations.requireFile(path, followLinks: true)
        guard let segment = try Segment(try Connection(path, as: .immutable), file) else {
            throw .corrupted(file: path, location: "the file", reason: "it is empty")
        }
        segment.interrupt { cancellation.isCancelled }
        try segment.verify()
        return segment
    }

    /// Whether two overlapping segments belong to one history, judged by their last common entry. Logs that share an
    /// entry agree up to it.
    ///
    /// The term alone would not do, because two copies of a cluster go on with the same terms. Two files of one member
    /// must also have the same state there. Another member's state may have been wrong, and then the archive needs this
    /// one's copy most.
    func hasSameHistory(as other: Segment) throws(StorageError) -> Bool {
        let index = min(header.end.index, other.header.end.index)
        let ours = try position(at: index)
        let theirs = try other.position(at: index)
        guard header.file.member == other.header.file.member else {
            return ours.term == theirs.term && ours.position.time == theirs.position.time
        }
        return header.end.index == other.header.end.index ? header.end == other.header.end : ours == theirs
    }
}
