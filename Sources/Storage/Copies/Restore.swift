import Raft
import SQLite
import Wire

extension BackupFile {
    /// What a restored directory is to be.
    package struct Restoration: Sendable {
        package var identity: Identity
        /// All members of the new cluster. Each gets a directory of its own, from the same backup.
        package var members: [Member]
        /// Added to the v2 index, so that it lies above all that clients of the old cluster may have seen.
        package var indexesSkipped: UInt64

        package init(identity: Identity, members: [Member], indexesSkipped: UInt64 = 0) {
            self.identity = identity
            self.members = members
            self.indexesSkipped = indexesSkipped
        }
    }

    /// Makes the two files of a member from a verified backup, in a directory that holds none yet.
    ///
    /// The key tree, its v2 index and the log's index and term go on from the backup. The history of events is dropped, so that
    /// a watcher of the old cluster is told that its index is cleared instead of waiting for what will never come.
    package static func restore(
        _ file: String, into directory: DataDirectory, as restoration: Restoration
    ) throws(StorageError) -> BackupManifest {
        try FileOperations.requireFile(file, followLinks: true)
        try FileOperations.copy(file, to: directory.tree)
        // The copy is verified, not the original, which somebody may be writing to.
        let manifest = try naming(file, insteadOf: directory.tree) { () throws(StorageError) in try verify(directory.tree) }
        Failpoint.pass("restore.copied")
        let (keysIndex, isTooHigh) = manifest.keysIndex.addingReportingOverflow(restoration.indexesSkipped)
        // The index is stored in 63 bits, and there must be room to go on.
        guard !isTooHigh, keysIndex < UInt64(Int64.max) / 2, manifest.applied.index.value < UInt64(Int64.max) / 2,
            manifest.applied.term.value < UInt64(Int64.max) / 2
        else { throw .refused("\(file): the index would be too high to go on from (\(manifest.keysIndex))") }
        guard (1..<Int64.max / 2).contains(manifest.revision) else {
            throw .refused("\(file): revision \(manifest.revision) is out of range; restore another backup")
        }
        // What it speaks of is changed here; the first layer writes it anew.
        let checksum = manifest.schema < TreeReader.checksumSchema ? "" : ", checksum = NULL"
        try storing { () throws(SQLiteError) in
            let tree = try Connection(directory.tree, as: .scratch)
            defer { tree.close() }
            try tree.transaction { () throws(SQLiteError) in
                for table in ["events", "members"] { try tree.execute("DELETE FROM \(table)") }
                if manifest.schema >= ChangeValues.schema { try ChangeValues.keepNodes(tree) }
                try tree.execute("DROP TABLE backup")
                // No checksum covers the statistics of ANALYZE, and forged ones could turn lookups into scans.
                for table in SchemaObject.statisticsTables { try tree.execute("DROP TABLE IF EXISTS \(table.name)") }
                try tree.execute("UPDATE state SET keys_index = \(keysIndex)\(checksum)")
                guard manifest.schema >= RevisionRows.schema else { return }
                // As with the events, a request for earlier history is refused as compacted.
                let skipped = restoration.indexesSkipped
                try tree.execute(
                    """
                    UPDATE state SET revision = revision + \(skipped), change = change + \(skipped),
                        compacted = revision + \(skipped)
                    WHERE revision + \(skipped) > 1
                    """)
            }
        }
        try requireConsistentValues(in: directory.tree, from: file)
        let store = try TreeStore(directory.tree, historyEvents: TreeReader.historyEventsDefault)
        var layer = TreeLayer()
        layer.members = restoration.members.sorted { $0.id < $1.id }
        layer.state = store.state
        try store.write(layer)
        try store.close()
        let start = ChainLink(position: manifest.applied, checksum: 0)
        try LogStore.create(
            directory.log, identity: restoration.identity,
            hardState: HardState(term: manifest.applied.term, commit: manifest.applied.index),
            start: manifest.applied == .origin ? .origin : start)
        return manifest
    }

    /// The state hash covers the value that a read returns, but not a second value stored beside it, which `check` reports.
    private static func requireConsistentValues(in tree: String, from file: String) throws(StorageError) {
        let reader = try TreeReader(path: tree, as: .immutable)
        defer { reader.close() }
        if let problem = try ChangeValues.problem(reader) {
            throw .damaged(file: file, place: "table change_values", reason: "\(problem); restore another backup")
        }
    }

    private static func naming<Value>(
        _ file: String, insteadOf copy: String, _ body: () throws(StorageError) -> Value
    ) throws(StorageError) -> Value {
        do { return try body() } catch .damaged(let damaged, let place, let reason) {
            throw .damaged(file: damaged == copy ? file : damaged, place: place, reason: reason)
        } catch .refused(let text) {
            throw .refused(text.hasPrefix(copy) ? file + text.dropFirst(copy.count) : text)
        }
    }
}
