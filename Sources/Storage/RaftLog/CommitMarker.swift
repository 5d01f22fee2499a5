import Codec
import Glibc
import Raft
import StorageFiles

/// The file `log.db.commit`, which names a recent committed entry. Commands apply the log up to it, and so need not
/// wait for a flush.
///
/// The server neither syncs it nor relies on it. A marker that is missing, torn or old only proves less.
///
/// Format: the entry's index, term and chain checksum, and a CRC32C of the cluster ID, the member ID and these three.
package final class CommitMarker {
    private let log: LogStore
    private let file: WordFile
    private var marked: Index

    /// Confined to the thread that writes the log.
    package init(of log: LogStore) {
        self.log = log
        let path = LogFiles.commitMarkerPath(of: log.connection.path)
        // A run as root must not leave a file that stops the next one.
        if FileSystem.simulated == nil, access(path, W_OK) != 0 { unlink(path) }
        file = WordFile(path)
        _ = file.open()
        // Until it hears from a leader, a restarted member knows less than its marker does.
        marked = (try? LogContents(log.connection)).map(Self.committedIndex) ?? 0
    }

    /// Whether the log has entries after the marked one.
    package var isBehind: Bool { marked < log.tail.position.index }

    /// Marks `LogStore.committed`. On a full disk, or if the file cannot be opened, the previous marker stays.
    package func advance() throws(StorageError) {
        let index = max(min(log.committed, log.tail.position.index), log.compactionPoint.position.index)
        guard index > marked, file.open() else { return }
        let link = index == log.tail.position.index ? log.tail : try log.link(at: index)
        do { try file.write(Self.words(link, log.identity)) } catch .diskFull { return } catch { throw error }
        marked = index
    }

    /// The last entry of `log` that its marker proves to be committed; 0 for none.
    package static func committedIndex(in log: LogContents) -> Index {
        let stored = WordFile.words(
            of: FileOperations.readSmallFile(LogFiles.commitMarkerPath(of: log.connection.path)) ?? [])
        guard stored.count == 4 else { return 0 }
        let position = LogPosition(index: Index(stored[0]), term: Term(stored[1]))
        let marked = ChainLink(position: position, checksum: UInt32(truncatingIfNeeded: stored[2]))
        // An entry that cannot be read is compacted, or is reported by the replay that reaches it.
        guard words(marked, log.identity) == stored, let own = try? log.link(at: min(position.index, log.last())) else {
            return 0
        }
        // A running member may have gone on since `log` was opened. Entries of one term are from one leader's log, so
        // the earlier one is committed too (Raft thesis, section 3.5).
        let precedes = own.position.index < position.index && own.position.term == position.term
        return own == marked || precedes ? own.position.index : 0
    }

    private static func words(_ link: ChainLink, _ identity: Identity) -> [UInt64] {
        let fields = [link.position.index.value, link.position.term.value, UInt64(link.checksum)]
        var checksum = CRC32C()
        for word in [identity.cluster.value, identity.member.value] + fields { checksum.update(word) }
        return fields + [UInt64(checksum.value)]
    }
}
