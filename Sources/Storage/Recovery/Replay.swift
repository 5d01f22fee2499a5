import Codec
import Raft
import Storage
import V2Store

/// Rebuilds the state database of a data directory from the committed entries of its log, in a new directory.
///
/// Without `to`, the result is the same member: it keeps the identity, the term, the vote and the whole log. With `to`, history
/// forks, so the result is the only member of a new cluster, like a restored backup.
package struct Replay: Sendable {
    /// The state from which the replay starts.
    package enum Start: Equatable, Sendable {
        /// The log is complete, so the replay starts from an empty state.
        case empty
        /// The log was compacted, so the replay verifies the stored state, which has this applied index, and applies only later
        /// entries.
        case storedState(Index)
    }

    package struct Report: Sendable {
        package let directory: String
        package let start: Start
        /// The number of entries applied.
        package let replayed: UInt64
        package let state: StateMetadata
        /// True if the replay had the source's state hash and counters at the source's applied index; nil if they were not
        /// compared.
        package let isSameAsSource: Bool?
        /// The identity of the new directory.
        package let identity: Identity
        /// Entries that the new log retains without applying them.
        package let uncommittedTail: UncommittedTail?
    }

    /// The last index to apply; nil applies all entries that are known to be committed.
    package var to: UInt64?

    package init(to: UInt64? = nil) { self.to = to }

    package func run(
        _ path: String, into new: String, progress: ProgressReport? = nil
    ) throws(RecoveryError) -> Report {
        let directory = try ReadOnlyOpen.directory(path)
        if let to { return try fork(directory, at: Index(to), into: new, progress) }
        return try DirectoryBuilder.build(
            new,
            { (target: DataDirectory) throws(StorageError) -> Report in
                try ReadOnlyOpen.requireStopped(directory)
                let source = try ReplaySource(directory, progress: progress)
                let rebuilt = try source.rebuildState(at: target.stateDatabase, upTo: source.committed)
                Failpoint.hit("replay.tree-made")
                var identity = source.log.identity
                identity.origin += "; replayed up to \(source.committed)"
                let last = try source.log.last()
                try LogCopy.make(of: source.log, upTo: last, to: target.log, origin: identity.origin, progress: progress)
                try ReadOnlyOpen.requireStopped(directory)
                try DivergenceMarker.carryOver(from: directory, to: target)
                try ForceMarker.carryOver(from: directory, to: target)
                return Report(
                    directory: new, start: rebuilt.start, replayed: rebuilt.replayed, state: rebuilt.state,
                    isSameAsSource: rebuilt.isSame,
                    identity: identity, uncommittedTail: UncommittedTail(committed: source.committed, last: last))
            }, beforeRename: { Failpoint.hit("replay.before-rename") })
    }

    /// Creates a backup of the state at `end`, and restores it with the member's name and peer URLs.
    private func fork(
        _ directory: DataDirectory, at end: Index, into new: String, _ progress: ProgressReport?
    ) throws(RecoveryError) -> Report {
        try DirectoryBuilder.requireAvailable(new)
        return try PrivateDirectory.with(nextTo: new) { (workDirectory) throws(RecoveryError) -> Report in
            let (file, backup) = (workDirectory + "/tree.db", workDirectory + "/backup.db")
            let (rebuilt, member) = try mappingStorageErrors { () throws(StorageError) -> (ReplaySource.RebuiltState, Member?) in
                let source = try ReplaySource(directory, progress: progress)
                try source.requireReachable(end)
                let rebuilt = try source.rebuildState(at: file, upTo: end)
                _ = try BackupFile.write(to: backup, identity: source.log.identity) { (partial: String) throws(StorageError) in
                    try FileOperations.rename(file, to: partial)
                }
                let members = try StateReader(path: backup, as: .immutable).members()
                return (rebuilt, members.first { $0.id == source.log.identity.member })
            }
            let restore = Restore(name: member?.name, peerURLs: member?.peerURLs, token: Restore.randomToken())
            let identity = try restore.run(backup, into: new).identity
            return Report(
                directory: new, start: rebuilt.start, replayed: rebuilt.replayed, state: rebuilt.state,
                isSameAsSource: rebuilt.isSame,
                identity: identity, uncommittedTail: nil)
        }
    }
}
