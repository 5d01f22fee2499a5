import Keyspace
import Raft
import Storage

/// Makes a directory with the same identity and the same tree, and without the log that led to it.
package enum Compaction {
    package struct Report: Sendable {
        package let directory: String
        package let state: TreeState
        /// Entries that the source keeps and the new directory does not.
        package let entriesCut: UInt64
        /// Kept in the new log, and not applied.
        package let uncommittedTail: UncommittedTail?
        package let bytesBefore: Int
        package let bytesAfter: Int
    }

    /// The tree is brought up to the commit index, and the log is cut there. Later entries, the term and the vote are kept as
    /// they are: the cluster decides about those entries. The state hash is computed in the source and in the copy.
    package static func run(
        _ path: String, into new: String, progress: ProgressReport? = nil
    ) throws(RecoveryError) -> Report {
        let directory = try Looking.directory(path)
        let source = try recovering { () throws(StorageError) in
            try Looking.requireStopped(directory)
            return try DirectoryReader(directory)
        }
        let built = try NewDirectory.build(
            new,
            { (target: DataDirectory) throws(StorageError) in
                let before = try TreeSummary(source.tree) { progress?("reading the tree", UInt64($0), nil) }
                try before.require(source.tree.state(), file: directory.tree)
                let expected = try source.currentTree(progress).state
                if source.hasTree { try TreeCopy.make(of: directory, to: target.tree) }
                let state = try TreeCopy.bringUp(
                    target.tree, with: source.log, upTo: source.committed, historyEvents: source.historyEvents,
                    progress: progress)
                Failpoint.pass("compact.tree-made")
                try Looking.requireStopped(directory)
                guard state == expected else {
                    throw .damaged(
                        file: target.tree, place: "table state, state_hash",
                        reason: "it is \(state.hash.hex), and was \(expected.hash.hex) before")
                }
                try LogCopy.make(
                    of: source.log, behind: source.log.link(at: source.committed), upTo: source.tail.position.index,
                    to: target.log, origin: source.log.identity.origin, progress: progress)
                try LogCopy.shrink(target.log)
                try DivergenceMarker.carryOver(from: directory, to: target)
                return state
            }, pass: { Failpoint.pass("compact.before-rename") })
        return Report(
            directory: new, state: built, entriesCut: source.entryCount - (source.uncommittedTail?.count ?? 0),
            uncommittedTail: source.uncommittedTail, bytesBefore: bytes(directory.path), bytesAfter: bytes(new))
    }

    private static func bytes(_ path: String) -> Int {
        let directory = DataDirectory(path: path)
        return [directory.log, directory.log + "-wal", directory.tree, directory.tree + "-wal"].reduce(0) {
            $0 + (FileOperations.size($1) ?? 0)
        }
    }
}
