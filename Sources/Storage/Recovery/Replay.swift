import History
import HistoryStore
import Raft
import RaftLog
import StateStore
import StateTransfer
import StorageFiles

/// Rebuilds the state database of a data directory from its history and the committed entries of its log, in a new directory.
///
/// Without `to`, the result is the same member: it keeps the identity, the term, the vote, the whole log and the history. With `to`,
/// history forks, so the result is the only member of a new cluster, like a restored backup.
package struct Replay: Sendable {
    package struct Report: Sendable {
        package let directory: String
        package let replay: HistoryReplay.Report
        /// The identity of the new directory.
        package let identity: Identity
        /// Entries that the new log retains without applying them.
        package let uncommittedTail: UncommittedTail?
        /// The errors of the source's files that were not used.
        package let skipped: [StorageError]
        /// Warnings for the operator.
        package var notices: [String] = []

        package var start: HistoryReplay.Start { replay.start }
        package var replayed: UInt64 { replay.replayed }
        package var state: StateMetadata { replay.state }
        /// True if the replay had the source's state hash and counters at the source's applied index; nil if they were not
        /// compared.
        package var isSameAsSource: Bool? { replay.comparisons.includesStoredState ? true : nil }
    }

    /// The last state to build; nil applies all entries that are known to be committed.
    package var to: Moment?
    /// The store whose counter `Moment.revision` means.
    package var space = KeySpace.v3
    /// `Restore.indexBump`, used only with `to`.
    package var indexBump: UInt64 = 0

    package init(to: Moment? = nil) { self.to = to }

    package func run(
        _ path: String, into new: String, progress: ProgressReport? = nil
    ) throws(StorageError) -> Report {
        let directory = try ReadOnlyOpen.directory(path)
        return try DirectoryBuilder(new).build(
            { (target: DataDirectory) throws(StorageError) -> Report in
                guard let to else { return try rebuild(directory, in: target, named: new, progress) }
                return try fork(ReplaySource(directory, progress: progress), at: to, in: target, named: new)
            }, beforeRename: { Failpoint.hit("replay.before-rename") })
    }

    private func rebuild(_ directory: DataDirectory, in target: DataDirectory, named name: String, _ progress: ProgressReport?)
        throws(StorageError) -> Report
    {
        try ReadOnlyOpen.requireStopped(directory)
        let source = try ReplaySource(directory, progress: progress)
        try source.log.requireConfirmed(upTo: source.log.last(), in: directory)
        let replayed = try source.rebuild(in: target)
        Failpoint.hit("replay.tree-made")
        let (applied, last) = (replayed.state.applied.index, try source.log.last())
        var identity = source.log.identity
        identity.origin += "; replayed up to \(applied)"
        try LogCopy.make(of: source.log, upTo: last, to: target.log, origin: identity.origin, progress: progress)
        try ReadOnlyOpen.requireStopped(directory)
        try MarkerFile.carryOver(from: directory, to: target)
        try directory.copyForgottenEntry(to: target)
        return Report(
            directory: name, replay: replayed, identity: identity,
            uncommittedTail: UncommittedTail(committed: applied, last: last),
            skipped: source.unreadable + replayed.skipped)
    }

    /// Starts a new cluster from the state at `moment`, with the member's name and peer URLs.
    private func fork(_ source: ReplaySource, at moment: Moment, in target: DataDirectory, named name: String)
        throws(StorageError) -> Report
    {
        let replayed = try source.buildState(at: moment, in: space, path: target.stateDatabase)
        Failpoint.hit("replay.tree-made")
        try source.log.requireConfirmed(upTo: replayed.state.applied.index, in: source.directory)
        let notices = try ExcludedPrefixes.notices(forFile: target.stateDatabase)
        let reader = try StateReader(path: target.stateDatabase, as: .immutable)
        let old = source.log.identity
        let member = try reader.members().first { $0.id == old.member }
        let timeline = Timeline(cluster: old.cluster, number: try reader.timeline())
        reader.close()
        let description =
            "replayed from member \(old.member) of cluster \(old.cluster) up to index \(replayed.state.applied.index)"
        let options = try Restore(
            name: member?.name, peerURLs: member?.peerURLs, token: Restore.randomToken(), indexBump: indexBump
        )
        .options(for: Restore.Origin(replayed.state, of: timeline, description: description))
        _ = try BackupFile.startCluster(in: target, from: source.directory.path, as: options)
        return Report(
            directory: name, replay: replayed, identity: options.identity, uncommittedTail: nil,
            skipped: source.unreadable + replayed.skipped, notices: notices)
    }
}
