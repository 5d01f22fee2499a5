import Codec
import Glibc
import Raft
import SQLite
import StorageFiles

/// A lower bound of the durable log, kept outside SQLite in `log.db.end`.
///
/// Without its WAL, `log.db` is a valid but older log. The files alone do not show whether the WAL was deleted, which
/// loses acknowledged writes, or checkpointed and removed by a `sqlite3` shell, which loses nothing. A comparison with
/// this marker does.
///
/// The marker is overwritten after each commit without an fsync, so it is exact after a process crash and may lag after
/// a power loss. It is never ahead of the log: before a transaction shortens the log, it is lowered and synced.
///
/// Format: term, vote, last index, and a CRC32C of the member id and these three; 64 bits each, little-endian.
package struct LogEndMarker {
    var term: Term
    var vote: MemberID
    var last: Index

    /// The location in the errors of `require`.
    package static let shortLogLocation = "its end"

    private func words(_ member: MemberID) -> [UInt64] {
        var checksum = CRC32C()
        for word in [member.value, term.value, vote.value, last.value] { checksum.update(word) }
        return [term.value, vote.value, last.value, UInt64(checksum.value)]
    }

    /// Nil if the stored bytes are missing, torn or another member's.
    private static func decode(_ stored: [UInt8], of log: LogContents) -> LogEndMarker? {
        guard stored.count == LogFiles.endMarkerBytes else { return nil }
        let words = WordFile.words(of: stored)
        let marker = LogEndMarker(term: Term(words[0]), vote: MemberID(words[1]), last: Index(words[2]))
        return marker.words(log.identity.member) == words ? marker : nil
    }

    /// The index that the log had reached; nil without a valid marker.
    package static func lastIndex(in stored: [UInt8], of log: LogContents) -> Index? { decode(stored, of: log)?.last }

    /// Throws if the log lacks something that the marker records. A torn marker, or another member's, is ignored.
    package static func require(_ stored: [UInt8], isReachedBy log: LogContents) throws(StorageError) {
        guard stored.count == LogFiles.endMarkerBytes else { return try requireWALOrMarker(of: log.connection.path) }
        guard let marker = decode(stored, of: log) else { return }
        let state = log.hardState
        let last = try log.last()
        let lacksVote = state.term == marker.term && state.vote == MemberID.none && marker.vote != MemberID.none
        guard last < marker.last || state.term < marker.term || lacksVote else { return }
        let file = log.connection.path
        let loss =
            "the log had reached entry \(marker.last) in term \(marker.term), and ends at \(last) in term \(state.term)"
        let advice = "Put the file back, restore a backup, or remove this member from its cluster and add it again"
        throw .corrupted(
            file: file + "-wal", location: shortLogLocation,
            reason:
                "it was removed or truncated, or copied while the member ran, and acknowledged writes or a vote are lost: "
                + "\(loss). \(advice). "
                + "For a cluster of one member, \(StorageError.corruptLogRemedy)")
    }

    /// Rejects a copy of only the `*.db` files, since nothing tells whether it is complete.
    private static func requireWALOrMarker(of log: String) throws(StorageError) {
        if FileOperations.exists(LogFiles.endMarkerPath(of: log)) || FileOperations.size(log + "-wal") ?? 0 > 0 {
            return
        }
        throw .corrupted(
            file: log + "-wal", location: shortLogLocation,
            reason:
                "it is missing, and so is \(LogFiles.endMarkerPath(of: log)), so acknowledged writes may be lost. Put both back. "
                + "If the member was stopped cleanly, nothing is lost. To confirm that, run: touch \(LogFiles.endMarkerPath(of: log))"
        )
    }

    /// The open marker file of a running member. Confined to the thread that writes the log.
    final class Writer {
        private let path: String
        private let member: MemberID
        private let file: WordFile

        init(of log: String, member: MemberID) {
            path = LogFiles.endMarkerPath(of: log)
            file = WordFile(path)
            self.member = member
        }

        /// Records a commit. On a full disk the previous marker stays, which is still a lower bound.
        func advance(to marker: LogEndMarker) throws(StorageError) {
            do { try write(marker) } catch .diskFull {} catch { throw error }
        }

        /// Makes a new file durable, so that it can be overwritten after a power loss even if the disk is full by then.
        func reserveSpace() throws(StorageError) {
            guard FileOperations.size(path) == LogFiles.endMarkerBytes else { return }
            try FileOperations.synchronize(path)
            try FileOperations.synchronize(FileOperations.directoryOf(path))
        }

        /// Durably lowers the marker, before entries are removed from the end of the log.
        func lower(to marker: LogEndMarker) throws(StorageError) {
            try write(marker)
            try FileOperations.synchronize(path)
        }

        private func write(_ marker: LogEndMarker) throws(StorageError) {
            try file.write(marker.words(member))
        }
    }
}

extension DataDirectory {
    /// The stored marker, for a tool that is about to open the log; empty while a server runs, which may shorten the
    /// log at any time.
    package func logEndMarker() throws(StorageError) -> [UInt8] {
        lockHolder == .unlocked ? try LogFiles.readEndMarker(of: log) : []
    }
}
