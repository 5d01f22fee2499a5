import Keyspace
import Raft
import Storage
import Wire

/// Rebuilds the tree of a directory from the committed entries of its log, in a new directory.
///
/// Without `to`, the result is the same member: it keeps the identity, the term, the vote and the whole log. With `to` it forks
/// history, so it is the only member of a new cluster, like a restored backup.
package struct Replay: Sendable {
    /// The oldest state that the log reaches.
    package enum Start: Equatable, Sendable {
        /// The log has everything from its first entry.
        case empty
        /// The log was cut, so the stored tree is taken as it is and proven, and only what follows it is applied.
        case storedTree(Index)
    }

    package struct Report: Sendable {
        package let directory: String
        package let start: Start
        /// How many entries were applied.
        package let replayed: UInt64
        package let state: TreeState
        /// True when the replay reached the stored tree's index with the same state hash and counters. Nil: not compared.
        package let isSameAsSource: Bool?
        /// The identity of the new directory.
        package let identity: Identity
        /// Kept in the new log, and not applied.
        package let uncommittedTail: UncommittedTail?
    }

    /// The last entry to apply; nil: all that are known to be committed.
    package var to: UInt64?

    package init(to: UInt64? = nil) { self.to = to }

    package func run(
        _ path: String, into new: String, progress: ProgressReport? = nil
    ) throws(RecoveryError) -> Report {
        let directory = try Looking.directory(path)
        if let to { return try fork(directory, at: Index(to), into: new, progress) }
        return try NewDirectory.build(
            new,
            { (target: DataDirectory) throws(StorageError) -> Report in
                try Looking.requireStopped(directory)
                let source = try ReplaySource(directory, progress: progress)
                let tree = try source.buildTree(at: target.tree, upTo: source.committed)
                Failpoint.pass("replay.tree-made")
                var identity = source.log.identity
                identity.origin += "; replayed up to \(source.committed)"
                let last = try source.log.last()
                try LogCopy.make(of: source.log, upTo: last, to: target.log, origin: identity.origin, progress: progress)
                try Looking.requireStopped(directory)
                try DivergenceMarker.carryOver(from: directory, to: target)
                return Report(
                    directory: new, start: tree.start, replayed: tree.replayed, state: tree.state, isSameAsSource: tree.isSame,
                    identity: identity, uncommittedTail: UncommittedTail(committed: source.committed, last: last))
            }, pass: { Failpoint.pass("replay.before-rename") })
    }

    /// Makes a backup of the state at `end` and restores it, under the member's name and peer URLs.
    private func fork(
        _ directory: DataDirectory, at end: Index, into new: String, _ progress: ProgressReport?
    ) throws(RecoveryError) -> Report {
        try NewDirectory.requireFree(new)
        return try PrivateFolder.with(beside: new) { (folder) throws(RecoveryError) -> Report in
            let (file, backup) = (folder + "/tree.db", folder + "/backup.db")
            let (tree, member) = try recovering { () throws(StorageError) -> (ReplaySource.BuiltTree, Member?) in
                let source = try ReplaySource(directory, progress: progress)
                try source.requireReachable(end)
                let tree = try source.buildTree(at: file, upTo: end)
                _ = try BackupFile.write(to: backup, identity: source.log.identity) { (partial: String) throws(StorageError) in
                    try FileOperations.rename(file, to: partial)
                }
                let members = try TreeReader(path: backup, as: .immutable).members()
                return (tree, members.first { $0.id == source.log.identity.member })
            }
            let restore = Restore(name: member?.name, peerURLs: member?.peerURLs, token: Restore.randomToken())
            let identity = try restore.run(backup, into: new).identity
            return Report(
                directory: new, start: tree.start, replayed: tree.replayed, state: tree.state, isSameAsSource: tree.isSame,
                identity: identity, uncommittedTail: nil)
        }
    }
}
