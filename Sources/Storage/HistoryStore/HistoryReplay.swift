import Codec
import History
import Raft
import RaftLog
import SQLite
import StateStore
import StateTransfer
import StorageFiles

/// Builds a state database by applying recorded entries to a base snapshot, with the server's state machine.
///
/// The entries come from the segments, and then from the Raft log as far as it is known to be committed. The result is
/// compared with the counters of each recorded entry and with every recorded state on the way, and its hash is
/// recomputed from its keys.
package struct HistoryReplay {
    /// The state from which a replay starts.
    package enum Start: Equatable, Sendable {
        case empty
        case base(BaseSnapshot)
        /// The member's state database, which has this applied index.
        case storedState(Index)

        package var index: UInt64 {
            switch self {
            case .empty: 0
            case .base(let base): base.mark.index
            case .storedState(let index): index.value
            }
        }
    }

    /// The records that a replay was compared with. Any difference is an error.
    package struct Comparisons: Equatable, Sendable {
        /// The number of entries that gave their recorded revision and v2 index.
        package var entries: UInt64 = 0
        /// The number of recorded state hashes that were reproduced.
        package var hashes = 0
        /// The index of the last of those. If the result lies between two, the replay continues in memory up to the
        /// later one.
        package var lastHashIndex: UInt64?
        /// Whether the replay reached the applied index of `stored`, and so reproduced that state.
        package var includesStoredState = false
    }

    package struct Report: Sendable {
        package let start: Start
        package let state: StateMetadata
        package let comparisons: Comparisons
        /// The errors of the files for which others were used.
        package var skipped: [StorageError]

        /// The number of entries applied.
        package var replayed: UInt64 { state.applied.index.value - start.index }
    }

    let history: HistoryDirectory?
    let log: LogContents?
    let progress: ProgressReport?
    /// The member's state database, read before `history` and `log` were opened. The replay must reproduce it, and
    /// starts from it only if nothing else works.
    package var stored: (directory: DataDirectory, state: StoredState)?
    /// Ends the replay at the first state for which it returns true.
    package var isComplete: ((HistoryPosition) -> Bool)?
    /// Chooses the oldest start instead of the newest, so that all entries are checked.
    package var startsAtOldest = false
    /// Records the entries that come from the log after the end of the history, so that a copy of the history has no
    /// gap there.
    package var recorder: HistoryWriter?
    /// Checks the recorded changes of the replayed entries.
    package var audit: ChangeAudit?
    package var cancellation = CancellationToken()
    /// For the check of the base snapshot.
    package var threads = StateCheck.Threads.two

    /// - Parameter progress: Nil logs the progress.
    package init(history: HistoryDirectory?, log: LogContents? = nil, progress: ProgressReport? = nil) {
        self.history = history
        self.log = log
        self.progress = progress ?? ProgressLog("replaying the history").report
    }

    /// The last index that the history has. Only applied entries are recorded, so it is committed.
    package var recordedEnd: UInt64 {
        max(history?.segments.map(\.header.end.index).max() ?? 0, history?.bases.last?.mark.index ?? 0)
    }

    /// Whether any state is followed by all entries that `run` would apply.
    package func hasStart(upTo limit: UInt64) throws(StorageError) -> Bool { !starts(upTo: try end(limit)).isEmpty }

    private func end(_ limit: UInt64) throws(StorageError) -> UInt64 {
        min(limit, max(recordedEnd, try log?.knownCommitIndex(stored: stored?.state).value ?? 0))
    }

    /// Creates the state database as a single file without a WAL. The caller syncs it; after an error it does not
    /// exist.
    ///
    /// - Parameter limit: The last index to apply. The replay ends earlier if later entries are not known to be
    ///   committed, but never because a file is missing or corrupt.
    package func run(upTo limit: UInt64 = .max, into path: String) throws(StorageError) -> Report {
        guard FileOperations.kind(path) == nil else { throw .rejected("\(path) exists; choose another name") }
        let end = try end(limit)
        var remaining = starts(upTo: end)
        var skipped: [StorageError] = []
        while !remaining.isEmpty {
            let start = remaining.removeFirst()
            var run: ReplayRun?
            do throws(StorageError) {
                let new = try ReplayRun(self, try open(start, at: path), from: start)
                run = new
                try new.advance(to: end)
                // The membership, which is known only now, may prove that more entries are committed.
                if let log { try new.advance(to: min(limit, log.knownCommitIndex(stored: new.storedState()).value)) }
                let state = try new.finish()
                return Report(start: start, state: state, comparisons: new.comparisons, skipped: skipped + new.skipped)
            } catch {
                run?.abandon()
                for suffix in ["", "-wal", "-shm", "-checkpoint"] { try? FileOperations.remove(path + suffix) }
                if case .diskFull = error { throw error }
                if let run { remaining.removeAll { $0.index < run.unreadableIndex ?? .max } }
                guard !remaining.isEmpty, !cancellation.isCancelled else { throw error }
                skipped.append(error)
            }
        }
        throw .rejected(
            "no base snapshot is followed by all entries up to index \(end); restore a backup or an archive with etcliteutl restore"
        )
    }

    /// The states from which the segments and the log lead to `end`, in order of preference.
    private func starts(upTo end: UInt64) -> [Start] {
        var ranges = (history?.windows ?? []).map { (start: $0.start.index, end: $0.end.index) }
        if let log { ranges.append((log.compactionPoint.position.index.value, usableEnd(of: log))) }
        var earliest = end
        while let range = ranges.first(where: { $0.start < earliest && earliest <= $0.end }) { earliest = range.start }

        let bases = (history?.bases ?? []).filter { isComplete?($0.mark.position) != true }
        var starts = bases.reversed().map(Start.base)
        if log?.compactionPoint == .origin {
            // A log that was never compacted is short, and replaying all of it checks more.
            starts.insert(.empty, at: 0)
        } else if history?.windows.first?.start == StateMark.origin.position {
            starts.append(.empty)
        }
        if startsAtOldest { starts.sort { $0.index < $1.index } }
        if let state = stored?.state.state, isComplete?(StateMark(state).position) != true {
            starts.append(.storedState(state.applied.index))
        }
        return starts.filter { earliest <= $0.index && $0.index <= end }
    }

    /// In a file copy of a running member, the state can be ahead of the log. If it is from a later term, that term's
    /// leader may have replaced the end of the log, so only the entries that the log itself knows to be committed
    /// count.
    private func usableEnd(of log: LogContents) -> UInt64 {
        guard let last = try? log.last() else { return .max }
        guard let applied = stored?.state.state.applied, applied.index > last,
            (try? log.link(at: last).position.term) != applied.term
        else { return last.value }
        return min(last.value, (try? log.knownCommitIndex(stored: nil).value) ?? 0)
    }

    private func open(_ start: Start, at path: String) throws(StorageError) -> StateWriter {
        switch start {
        case .empty: try FileOperations.createPrivateFile(path)
        case .base(let base):
            progress?("verifying \(base.path)", 0, nil)
            _ = try base.read { (plain) throws(StorageError) in
                try BackupFile.unpack(
                    plain, to: path, isTemporary: base.file.isCompressed, threads: threads, cancellation)
            }
        case .storedState: if let stored { try StateCopy.make(of: stored.directory, to: path) }
        }
        let store = try StateWriter.building(path, maxV2Events: stored?.state.maxV2Events)
        guard store.state.applied.index.value == start.index else {
            throw .rejected(
                "the state at index \(start.index) changed while it was copied; stop the server, and try again")
        }
        return store
    }
}

/// One attempt of a `HistoryReplay`, from one starting state.
final class ReplayRun {
    /// Large write buffers let more changes share a page. The limits bound memory.
    private static let maxBufferedChanges = 100_000
    private static let maxBufferedBytes = 64 << 20
    private static let batch = PageLimit(items: 2000, bytes: 4 << 20)

    private(set) var comparisons = HistoryReplay.Comparisons()
    /// The errors of segments that could not be read or were outvoted.
    private(set) var skipped: [StorageError] = []
    /// The entry that no file could supply, if that ended the run.
    private(set) var unreadableIndex: UInt64?

    private let replay: HistoryReplay
    private let store: StateWriter
    private let reader: StateReader
    private let machine: StateMachine
    private let start: UInt64
    /// The last change of the base snapshot, whose values were verified in this very file. Nil for another start.
    private let verifiedChange: Int64?
    /// The index at which progress is complete.
    private var goal: UInt64 = 0
    private var isStopped = false
    /// The segments that start later, and those that may have the next entry.
    private var pending: ArraySlice<SegmentCatalog.Item>
    private var candidates: [SegmentCatalog.Item] = []
    /// The recorded states that lie ahead, by index.
    private var expected: [UInt64: [(mark: StateMark, file: String)]] = [:]
    private var outvoted: Set<String> = []
    private var storedIndex: UInt64?

    private var index: UInt64 { machine.applied.index.value }

    init(_ replay: HistoryReplay, _ store: StateWriter, from origin: HistoryReplay.Start) throws(StorageError) {
        self.replay = replay
        self.store = store
        reader = try store.reader()
        machine = try StateMachine(reader: reader, maxV2Events: store.maxV2Events)
        // No member has this ID, so the ranges of transactions are not evaluated.
        machine.localMember = MemberID.none
        start = store.state.applied.index.value
        verifiedChange = if case .base = origin { store.state.revisions.change } else { nil }
        pending = (replay.history?.segments ?? [])[...]
        storedIndex = replay.stored?.state.state.applied.index.value
        for base in replay.history?.bases ?? [] where base.mark.index > start {
            expected[base.mark.index, default: []].append((base.mark, base.path))
        }
        if let audit = replay.audit {
            machine.isRecording = true
            store.history = audit.recorder
        }
        try reader.beginRead()
    }

    /// Applies the entries up to `end`, unless `HistoryReplay.isComplete` stops it earlier.
    func advance(to end: UInt64) throws(StorageError) {
        goal = max(goal, end)
        while index < end, !isStopped {
            try admitSegments(startingUpTo: index)
            if let item = nextSegment() {
                try admitSegments(startingUpTo: min(end, item.header.end.index) - 1)
                try apply(item, upTo: min(end, item.header.end.index), isKept: true)
            } else if let log = replay.log, index >= log.compactionPoint.position.index.value {
                try apply(log, upTo: min(end, pending.first?.header.start.index ?? end))
            } else {
                unreadableIndex = index + 1
                let cause = skipped.last.map { "\($0). No other file" } ?? "no file"
                throw .rejected(
                    "\(cause) has entry \(index + 1); fetch another copy of it, or choose --to \(index) or earlier")
            }
        }
    }

    func storedState() throws(StorageError) -> StoredState {
        try flush()
        return try StoredState(reader)
    }

    /// Verifies and closes the state database.
    func finish() throws(StorageError) -> StateMetadata {
        try flush()
        let state = store.state
        // New values are appended. Only a compaction changes the rows that were verified.
        let trustedChange = store.compactedRows == 0 ? verifiedChange : nil
        try ProgressLog("checking \(store.connection.path)").countingReads(of: reader.connection, stage: "the result") {
            () throws(StorageError) in
            try StateSummary(reader, trustingValuesUpTo: trustedChange ?? .min).require(
                state, file: store.connection.path)
        }
        try confirmByNextHash()
        try reader.endRead()
        // A connection keeps an exclusive lock after it is closed, for as long as one of its statements exists.
        try store.connection.execute("PRAGMA locking_mode=NORMAL; PRAGMA incremental_vacuum")
        store.closeWithoutWriting()
        return state
    }

    func abandon() { store.closeWithoutWriting() }

    /// Continues in memory up to the next recorded state, which shows that the result was on the way to it.
    private func confirmByNextHash() throws(StorageError) {
        try admitSegments(startingUpTo: index)
        storedIndex = nil
        isStopped = false
        while comparisons.lastHashIndex != index, let item = nextSegment(), let next = expected.keys.min(), next > index
        {
            try apply(item, upTo: min(next, item.header.end.index), isKept: false)
        }
    }

    // MARK: Entries

    /// Makes segments candidates, and expects their states. Redundant copies thereby check each other.
    private func admitSegments(startingUpTo last: UInt64) throws(StorageError) {
        while let item = pending.first, item.header.start.index <= last {
            pending.removeFirst()
            guard item.header.end.index >= index else { continue }
            do {
                for mark in try item.open().marks() where mark.index >= index && mark.index <= item.header.end.index {
                    expected[mark.index, default: []].append((mark, item.path))
                }
                candidates.append(item)
            } catch { skipped.append(error) }
        }
        try compareRecordedStates()
    }

    private func nextSegment() -> SegmentCatalog.Item? {
        candidates.removeAll { $0.header.end.index <= index }
        return candidates.filter { $0.header.start.index <= index }.max { $0.header.end.index < $1.header.end.index }
    }

    /// Returns early if the segment is corrupt, which then is no candidate any more.
    ///
    /// - Parameter isKept: False if the entries are applied only in memory.
    private func apply(_ item: SegmentCatalog.Item, upTo end: UInt64, isKept: Bool) throws(StorageError) {
        var segment = Segment?.none
        var limit = ReplayRun.batch
        while index < end, !isStopped, !outvoted.contains(item.path) {
            var entries: [RecordedEntry] = []
            do {
                if segment == nil { segment = try item.open() }
                entries = try segment?.entries(after: index, upTo: end, limit: limit) ?? []
            } catch {
                guard limit.items > 1 else {
                    candidates.removeAll { $0.path == item.path }
                    return skipped.append(error)
                }
                // The entries before the corruption are still good.
                limit = PageLimit(items: limit.items / 8)
            }
            for recorded in entries where !isStopped && !outvoted.contains(item.path) {
                _ = try machine.apply(recorded.entry)
                let isSame = machine.revisions.current == recorded.revision && machine.tree.index == recorded.keysIndex
                guard isSame || outvote(item.path) else {
                    throw mismatch(item.path, "revision \(recorded.revision) and v2 index \(recorded.keysIndex)")
                }
                try compareRecordedStates()
                guard isKept else { continue }
                comparisons.entries += 1
                try finishEntry()
            }
        }
    }

    private func apply(_ log: LogContents, upTo end: UInt64) throws(StorageError) {
        try requireStateBelongs(to: log)
        if let recorder = replay.recorder, pending.isEmpty, !machine.isRecording {
            try flush()
            machine.isRecording = true
            store.history = recorder
        }
        var failure: StorageError?
        do throws(StorageError) {
            try log.visit(from: log.link(at: Index(index))) { (entry: LogEntry, _: UInt32) throws(StorageError) in
                do throws(StorageError) {
                    _ = try machine.apply(entry)
                    try compareRecordedStates()
                    try finishEntry()
                } catch { failure = error }
                return failure == nil && index < end && !isStopped
            }
            guard failure != nil || index == end || isStopped else {
                throw log.corruption(Index(index + 1), "the log ends here")
            }
        } catch {
            unreadableIndex = index + 1
            throw error
        }
        if let failure { throw failure }
    }

    /// Terms alone do not tell apart two clusters that were created with the same flags, but the times of their entries
    /// do.
    private func requireStateBelongs(to log: LogContents) throws(StorageError) {
        guard index > 0 else { return }
        let isCompacted = index == log.compactionPoint.position.index.value
        let time = isCompacted ? 0 : try log.entries(after: Index(index - 1), limit: 1).first?.payload.time ?? 0
        guard try log.link(at: Index(index)).position == machine.applied, time == 0 || time == machine.state.time else {
            throw .rejected(
                "\(log.connection.path) has another entry at index \(index) than the replayed state, so the history belongs to "
                    + "another cluster; move member/history away, or restore a backup")
        }
    }

    private func finishEntry() throws(StorageError) {
        if index == storedIndex { try compareStoredState() }
        if let isComplete = replay.isComplete { isStopped = isComplete(StateMark(machine.state).position) }
        if machine.bufferedChanges >= ReplayRun.maxBufferedChanges
            || machine.bufferedBytes >= ReplayRun.maxBufferedBytes
        {
            try flush()
        }
        guard !replay.cancellation.isCancelled else { throw .rejected("the replay was cancelled") }
        replay.progress?("applying the log", index - start, goal - start)
    }

    private func flush() throws(StorageError) {
        try machine.flush(to: store)
        try replay.audit?.compareFlush()
        Failpoint.hit("replay.flushed")
        try reader.endRead()
        while try store.compactStep(maxChanges: 50_000) {}
        try reader.beginRead()
    }

    // MARK: Comparisons

    private func compareRecordedStates() throws(StorageError) {
        guard let marks = expected.removeValue(forKey: index) else { return }
        let found = StateMark(machine.state)
        for (mark, file) in marks where mark != found && !outvote(file) {
            let position = mark.position
            throw mismatch(
                file,
                "the state hash \(mark.hash.hex), revision \(position.revision) and v2 index \(position.keysIndex)")
        }
        guard marks.contains(where: { $0.mark == found }) else { return }
        if comparisons.lastHashIndex != index { comparisons.hashes += 1 }
        comparisons.lastHashIndex = index
    }

    /// Stops using a segment that contradicts the replay, if two other members agree with it. Their hashes must still
    /// be reproduced.
    private func outvote(_ path: String) -> Bool {
        let voters = (replay.history?.segments ?? []).filter { !outvoted.contains($0.path) }
        guard let member = voters.first(where: { $0.path == path })?.header.file.member,
            ArchiveVote(voters, at: index).confirms(StateMark(machine.state), against: member)
        else { return false }
        outvoted.insert(path)
        skipped.append(ArchiveVote.error(for: path, at: index))
        candidates.removeAll { $0.path == path }
        expected = expected.mapValues { $0.filter { $0.file != path } }.filter { !$0.value.isEmpty }
        return true
    }

    private func mismatch(_ file: String, _ recorded: String) -> StorageError {
        let state = machine.state
        let remedy = comparisons.lastHashIndex.map { "choose --to \($0), the last index at which they agree" }
        return .rejected(
            "\(file) records \(recorded) at index \(index), but replay from index \(start) gives the state hash \(state.hash.hex), "
                + "revision \(state.revisions.current) and v2 index \(state.keysIndex). The file is from another history, or "
                + "its member had a wrong state; move it away\(remedy.map { ", or " + $0 } ?? "")")
    }

    private func compareStoredState() throws(StorageError) {
        guard let stored = replay.stored else { return }
        guard machine.state == stored.state.state else {
            throw .corrupted(
                file: stored.directory.stateDatabase, location: "table state",
                reason:
                    "the state hash is \(stored.state.state.hash.hex) at index \(index), but replaying the log gives "
                    + "\(machine.state.hash.hex); move the file away to replay without it")
        }
        comparisons.includesStoredState = true
    }
}
