import Codec
import History
import HistoryStore
import OperatorText
import Raft
import RaftLog
import StateStore
import StateTransfer
import StorageFiles

/// Rebuilds the state database of a data directory from its history and the committed entries of its log, in a new
/// directory.
///
/// Without `to`, the result is the same member: it keeps the identity, the term, the vote, the whole log and the
/// history. With `to`, history forks, so the result is the only member of a new cluster, like a restored backup.
package struct Replay: Sendable {
    package struct Report: Sendable {
        package let directory: String
        package let replay: HistoryReplay.Report
        /// The identity of the new directory.
        package let identity: Identity
        /// Entries that the new log retains without applying them, or that a new cluster omits although `to` asks for
        /// them.
        package let uncommittedTail: UncommittedTail?
        /// The errors of the source's files that were not used.
        package let skipped: [StorageError]
        /// Warnings for the operator.
        package var notices: [String] = []
        /// Nil unless the result begins a new cluster.
        package var member: Restore.NewMember?
        /// Whether a new cluster that is meant to have the latest state may lack acknowledged writes.
        package var isDoubtful: Bool = false

        package var state: StateMetadata { replay.state }
        /// True if the replay had the source's state hash and counters at the source's applied index; nil if they were
        /// not compared.
        package var isSameAsSource: Bool? { replay.comparisons.includesStoredState ? true : nil }
    }

    /// The last state to build; nil applies all entries that are known to be committed.
    package var to: Moment?
    /// The store whose counter `Moment.revision` means.
    package var space = KeySpace.v3
    /// These two are as in `Restore`, and are used only with `to`.
    package var bump: UInt64?
    package var mayDropAuth: Bool = false

    package init(to: Moment? = nil) { self.to = to }

    package func run(
        _ path: String, into new: String, progress: ProgressReport? = nil
    ) throws(StorageError) -> Report {
        let directory = try ReadOnlyOpen.directory(path)
        return try DirectoryBuilder(new, from: directory).build(
            { (target: DataDirectory) throws(StorageError) -> Report in
                guard let to else { return try rebuild(directory, in: target, named: new, progress) }
                let files = to == .latest ? DirectorySource(awaitingLeaderOf: directory) : DirectorySource(directory)
                return try fork(ReplaySource(files, progress: progress), at: to, in: target, named: new)
            }, beforeRename: { Failpoint.hit("replay.before-rename") })
    }

    private func rebuild(
        _ directory: DataDirectory, in target: DataDirectory, named name: String, _ progress: ProgressReport?
    )
        throws(StorageError) -> Report
    {
        try ReadOnlyOpen.requireStopped(directory)
        let source = try ReplaySource(DirectorySource(directory), progress: progress)
        try source.freshness.requireCompleteLog()
        try source.log.requireConfirmed(upTo: source.log.last(), in: directory)
        let replayed = try source.rebuild(in: target)
        Failpoint.hit("replay.tree-made")
        let applied = replayed.state.applied.index
        let last = try source.log.last()
        var identity = source.log.identity
        identity.origin += "; replayed up to \(applied)"
        try LogCopy.make(of: source.log, upTo: last, to: target.log, origin: identity.origin, progress: progress)
        try ReadOnlyOpen.requireStopped(directory)
        try MarkerFile.carryOver(from: directory, to: target)
        try directory.copyForgottenEntry(to: target)
        return Report(
            directory: name, replay: replayed, identity: identity,
            uncommittedTail: UncommittedTail(committed: applied, last: last),
            skipped: source.unreadable + replayed.skipped, notices: source.freshness.sourceNotices)
    }

    /// Starts a new cluster from the state at `moment`, with the member's name and peer URLs.
    private func fork(_ source: ReplaySource, at moment: Moment, in target: DataDirectory, named name: String)
        throws(StorageError) -> Report
    {
        let (replayed, isOpenEnded) = try source.buildState(at: moment, in: space, path: target.stateDatabase)
        Failpoint.hit("replay.tree-made")
        try source.log.requireConfirmed(upTo: replayed.state.applied.index, in: source.directory)
        let reader = try StateReader(path: target.stateDatabase, as: .immutable)
        let old = source.log.identity
        let member = try reader.members().first { $0.id == old.member }
        let applied = replayed.state.applied.index
        let doubt =
            isOpenEnded ? try Doubt(aboutCopyOf: source.files, upTo: applied, with: reader.configuration()) : nil
        reader.close()
        var restore: Restore = Restore(name: member?.name, peerURLs: member?.peerURLs, bump: bump)
        restore.knownEnd = source.knownEnd
        restore.pendingHoldSeconds = try source.directory.holdSeconds()
        restore.mayDropAuth = mayDropAuth
        let new = try restore.startCluster(
            in: target, from: source.directory.path, of: old.cluster,
            origin: "replayed from member \(old.member) of cluster \(old.cluster) up to index \(applied)")
        return Report(
            directory: name, replay: replayed, identity: new.identity, uncommittedTail: doubt?.omittedTail,
            skipped: source.unreadable + replayed.skipped, notices: (doubt?.notices ?? []) + new.notices, member: new,
            isDoubtful: doubt?.isDoubtful == true)
    }
}

/// The input of a replay: the log and the history of a data directory and, if readable, its state database.
struct ReplaySource {
    let files: DirectorySource
    let log: LogContents
    private let history: HistoryDirectory
    private let replay: HistoryReplay

    var unreadable: [StorageError] { history.unreadable.map(\.error) }

    var directory: DataDirectory { files.directory }
    var freshness: Freshness { files.freshness }

    /// The highest revision or v2 index that the member is known to have reached.
    var knownEnd: UInt64 {
        max(files.stored.map { Counters($0.state).highest } ?? 0, history.windows.last?.end.counters.highest ?? 0)
    }

    init(_ source: DirectorySource, progress: ProgressReport?) throws(StorageError) {
        files = source
        let directory = source.directory
        // An unreadable state database is not an error, because replay is the way to rebuild it.
        var stored = source.stored
        let hasHistory = !HistoryFile.all(in: directory.history).isEmpty
        do { log = try source.log.get() } catch {
            guard hasHistory else { throw error }
            throw .rejected(
                "\(error). To start a new cluster from the history alone, run: "
                    + "etcliteutl restore --archive \(directory.history) --data-dir NEW")
        }
        // The history may bridge the distance between an outdated state database and the log.
        if hasHistory, let applied = stored?.state.applied, applied.index < log.compactionPoint.position.index {
            stored = nil
        }
        // A state that is readable but does not fit the log shows that one of the two is from another history.
        if let stored, case .failure = source.reader {
            try log.requireCoverage(of: stored.state, file: directory.stateDatabase)
        }
        history = try HistoryDirectory(
            of: directory, cluster: log.identity.cluster, current: stored.map { StateMark($0.state).position })
        var replay = HistoryReplay(history: history, log: log, progress: progress)
        replay.stored = stored.map { (directory, $0) }
        self.replay = replay
    }

    /// Builds the latest committed state and the history that leads to it.
    func rebuild(in target: DataDirectory) throws(StorageError) -> HistoryReplay.Report {
        let last = try log.last().value
        guard replay.recordedEnd <= last else {
            throw .rejected(
                "the history reaches index \(replay.recordedEnd), but \(directory.log) ends at \(last): the log has lost entries, so "
                    + "the member cannot keep its identity. To start a new cluster, add --to \(replay.recordedEnd)")
        }
        var replay = replay
        try requireStart(replay, upTo: .max)
        try history.copy(to: target.history)
        if !history.segments.isEmpty {
            replay.recorder = HistoryWriter(directory: target.history, identity: log.identity)
        }
        defer { replay.recorder?.endSegment() }
        let report = try replay.run(into: target.stateDatabase)
        // The recorder throws no error; it leaves a gap in the history.
        if case .diskFull(let text)? = replay.recorder?.progress.lastInterruption?.error { throw .diskFull(text) }
        return report
    }

    /// Builds the state database as of a moment, as a single file without a WAL.
    ///
    /// - Returns: `isOpenEnded` is true if the moment may include later entries than the result has.
    func buildState(at moment: Moment, in space: KeySpace, path: String) throws(StorageError)
        -> (report: HistoryReplay.Report, isOpenEnded: Bool)
    {
        var replay = replay
        let (limit, isExact) = try limit(for: moment, in: space)
        guard limit > 0 else { throw .rejected("--to: the first entry has index 1; choose a later point in time") }
        if case .revision(let revision) = moment, !isExact {
            replay.isComplete = { $0.revision(of: space) >= revision }
        }
        try requireStart(replay, upTo: limit)
        let report = try replay.run(upTo: limit, into: path)
        let reached = StateMark(report.state).position
        if case .revision(let revision) = moment, reached.revision(of: space) < revision {
            throw .rejected(
                "--to @\(revision): the committed entries end at @\(reached.revision(of: space)); choose that or an earlier one"
            )
        }
        guard !isExact || reached.index == limit else {
            throw .rejected(
                "--to \(limit): that entry is not known to be committed; choose an index up to \(reached.index)")
        }
        guard case .time = moment else { return (report, false) }
        return (report, reached.index < limit || limit >= freshness.last.value)
    }

    /// The index of a moment, or else an upper bound, because the log tells neither revisions nor how far it is
    /// committed.
    private func limit(for moment: Moment, in space: KeySpace) throws(StorageError) -> (index: UInt64, isExact: Bool) {
        if case .index(let index) = moment {
            let last = max(freshness.last.value, replay.recordedEnd)
            guard index <= last else {
                throw .rejected("--to \(index): the last log index is \(last); choose an earlier one")
            }
            return (index, true)
        }
        guard moment != .latest else { return (.max, false) }
        do throws(HistoryError) {
            if case .time(let time) = moment { return (try index(atTime: time), false) }
            return log.compactionPoint == .origin
                ? (.max, false) : (try history.history.index(at: moment, in: space), true)
        } catch {
            switch error {
            case .notYet: return (.max, false)
            case .notRetained: throw unreachable("that point in time")
            case .unclearTime(let unclear): throw .rejected("--to: \(unclear.message)")
            case .unreadable(let reason): throw .rejected("\(reason); give --to as a log index, or move that file away")
            }
        }
    }

    /// Searches the history and the log after it, or only the log if that has every entry.
    private func index(atTime time: Int64) throws(HistoryError) -> UInt64 {
        let recorded: RecordedHistory
        let isLogWhole = log.compactionPoint == .origin && freshness.logEnd == freshness.last
        do { recorded = isLogWhole ? try RecordedHistory([]) : history.history } catch {
            throw .unreadable(error.description)
        }
        let start = max(log.compactionPoint.position.index, Index(recorded.windows.last?.end.index ?? 0))
        var steps: [ClockStep] = []
        var tail: [HistoryPosition] = []
        do throws(StorageError) {
            if start < (try log.last()) {
                try log.visit(from: log.link(at: start)) { (entry: LogEntry, _: UInt32) in
                    if let step = ClockStep(entry) { steps.append(step) }
                    tail.append(
                        HistoryPosition(index: entry.index.value, time: entry.payload.time, revision: 0, keysIndex: 0))
                    return true
                }
            }
        } catch { throw .unreadable(error.description) }
        return try recorded.index(
            at: .time(time), in: .v3, followedBy: .log(start: start.value, entries: tail, steps: steps),
            last: tail.last?.index ?? start.value)
    }

    private func requireStart(_ replay: HistoryReplay, upTo limit: UInt64) throws(StorageError) {
        guard try !replay.hasStart(upTo: limit) else { return }
        throw unreachable(limit == .max ? "the latest state" : "index \(limit)")
    }

    private func unreachable(_ goal: String) -> StorageError {
        let stored = replay.stored.map { "is at index \($0.state.state.applied.index)" } ?? "is missing or unreadable"
        var facts = [
            "the log was compacted up to index \(log.compactionPoint.position.index)", "the state database \(stored)",
        ]
        if history.segments.isEmpty && history.bases.isEmpty && history.unreadable.isEmpty {
            facts.append("the member has no history (--history-retention)")
        } else {
            facts +=
                history.gaps.map(\.text) + unreadable.map(\.description) + [
                    "the history can rebuild \(history.restorableText)"
                ]
        }
        let remedy = history.restorable.isEmpty ? "Restore" : "Choose one of those states with --to, or restore"
        return .rejected(
            "\(goal) cannot be rebuilt from \(directory.path):\n" + facts.map { "  \($0)\n" }.joined()
                + "\(remedy) a backup or an archive with etcliteutl restore")
    }
}
