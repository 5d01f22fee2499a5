import Codec
import History
import HistoryStore
import OperatorText
import Raft
import RaftLog
import StateStore
import StateTransfer
import StorageFiles

/// The input of a replay: the log and the history of a data directory and, if readable, its state database.
struct ReplaySource {
    let directory: DataDirectory
    let log: LogContents
    private let history: HistoryDirectory
    private let replay: HistoryReplay

    var unreadable: [StorageError] { history.unreadable.map(\.error) }

    init(_ directory: DataDirectory, progress: ProgressReport?) throws(StorageError) {
        self.directory = directory
        // An unreadable state database is not an error, because replay is the way to rebuild it.
        var stored = try? DirectoryReader.storedState(directory)
        let hasHistory = !HistoryFile.all(in: directory.history).isEmpty
        do { log = try DirectoryReader.logOnly(directory) } catch {
            guard hasHistory else { throw error }
            throw .rejected(
                "\(error). To start a new cluster from the history alone, run: "
                    + "etcliteutl restore --archive \(directory.history) --data-dir NEW")
        }
        // The history may bridge the distance between an outdated state database and the log.
        if hasHistory, let applied = stored?.state.applied, applied.index < log.compactionPoint.position.index { stored = nil }
        // If the log ends before the applied index, the rebuilt state would silently lose entries.
        if let stored { try log.requireCoverage(of: stored.state, file: directory.stateDatabase) }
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
        if !history.segments.isEmpty { replay.recorder = HistoryWriter(directory: target.history, identity: log.identity) }
        defer { replay.recorder?.endSegment() }
        return try replay.run(into: target.stateDatabase)
    }

    /// Builds the state database as of a moment, as a single file without a WAL.
    func buildState(at moment: Moment, in space: KeySpace, path: String) throws(StorageError) -> HistoryReplay.Report {
        var replay = replay
        let (limit, isExact) = try limit(for: moment, in: space)
        guard limit > 0 else { throw .rejected("--to: the first entry has index 1; choose a later moment") }
        if case .revision(let revision) = moment, !isExact { replay.isComplete = { $0.revision(of: space) >= revision } }
        try requireStart(replay, upTo: limit)
        let report = try replay.run(upTo: limit, into: path)
        let reached = StateMark(report.state).position
        if case .revision(let revision) = moment, reached.revision(of: space) < revision {
            throw .rejected(
                "--to @\(revision): the committed entries end at @\(reached.revision(of: space)); choose that or an earlier one")
        }
        guard !isExact || reached.index == limit else {
            throw .rejected("--to \(limit): that entry is not known to be committed; choose an index up to \(reached.index)")
        }
        return report
    }

    /// The index of a moment, or else an upper bound, because the log tells neither revisions nor how far it is committed.
    private func limit(for moment: Moment, in space: KeySpace) throws(StorageError) -> (index: UInt64, isExact: Bool) {
        if case .index(let index) = moment {
            let last = max(try log.last().value, replay.recordedEnd)
            guard index <= last else { throw .rejected("--to \(index): the last log index is \(last); choose an earlier one") }
            return (index, true)
        }
        do throws(HistoryError) {
            if case .time(let time) = moment { return (try index(atTime: time), false) }
            return log.compactionPoint == .origin ? (.max, false) : (try history.history.index(at: moment, in: space), true)
        } catch {
            switch error {
            case .notYet: return (.max, false)
            case .notRetained: throw unreachable("that moment")
            case .unclearTime(let unclear): throw .rejected("--to: \(unclear.message)")
            case .unreadable(let reason): throw .rejected("\(reason); give --to as a log index, or move that file away")
            }
        }
    }

    /// Searches the history and the log after it, or only the log if that was never compacted.
    private func index(atTime time: Int64) throws(HistoryError) -> UInt64 {
        let recorded: RecordedHistory
        do { recorded = log.compactionPoint == .origin ? try RecordedHistory([]) : history.history } catch {
            throw .unreadable(error.description)
        }
        let start = max(log.compactionPoint.position.index, Index(recorded.windows.last?.end.index ?? 0))
        var steps: [ClockStep] = []
        var tail: [HistoryPosition] = []
        do throws(StorageError) {
            if start < (try log.last()) {
                try log.visit(from: log.link(at: start)) { (entry: LogEntry, _: UInt32) in
                    if let step = ClockStep(entry) { steps.append(step) }
                    tail.append(HistoryPosition(index: entry.index.value, time: entry.payload.time, revision: 0, keysIndex: 0))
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
        var facts = ["the log was compacted up to index \(log.compactionPoint.position.index)", "the state database \(stored)"]
        if history.segments.isEmpty && history.bases.isEmpty && history.unreadable.isEmpty {
            facts.append("the member has no history (--history-retention)")
        } else {
            facts +=
                history.gaps.map(\.text) + unreadable.map(\.description) + ["the history can rebuild \(history.restorableText)"]
        }
        let remedy = history.restorable.isEmpty ? "Restore" : "Choose one of those states with --to, or restore"
        return .rejected(
            "\(goal) cannot be rebuilt from \(directory.path):\n" + facts.map { "  \($0)\n" }.joined()
                + "\(remedy) a backup or an archive with etcliteutl restore")
    }
}
