import Codec
import History
import Raft
import RaftLog
import SQLite
import StateStore
import StateTransfer
import StorageFiles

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

    init(_ replay: HistoryReplay, _ store: StateWriter) throws(StorageError) {
        (self.replay, self.store, reader) = (replay, store, try store.reader())
        machine = try StateMachine(reader: reader, maxV2Events: store.maxV2Events)
        // No member has this ID, so the ranges of transactions are not evaluated.
        machine.localMember = MemberID.none
        start = store.state.applied.index.value
        pending = (replay.history?.segments ?? [])[...]
        storedIndex = replay.stored?.state.state.applied.index.value
        for base in replay.history?.bases ?? [] where base.mark.index > start {
            expected[base.mark.index, default: []].append((base.mark, base.path))
        }
        if let audit = replay.audit { (machine.isRecording, store.history) = (true, audit.recorder) }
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
                throw .rejected("\(cause) has entry \(index + 1); fetch another copy of it, or choose --to \(index) or earlier")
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
        try StateSummary(reader) { self.replay.progress?("verifying the state database", UInt64($0), nil) }
            .require(state, file: store.connection.path)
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
        (storedIndex, isStopped) = (nil, false)
        while comparisons.lastHashIndex != index, let item = nextSegment(), let next = expected.keys.min(), next > index {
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
        var (segment, limit) = (Segment?.none, ReplayRun.batch)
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
            (machine.isRecording, store.history) = (true, recorder)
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
            guard failure != nil || index == end || isStopped else { throw log.corruption(Index(index + 1), "the log ends here") }
        } catch {
            unreadableIndex = index + 1
            throw error
        }
        if let failure { throw failure }
    }

    /// Terms alone do not tell apart two clusters that were created with the same flags, but the times of their entries do.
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
        if machine.bufferedChanges >= ReplayRun.maxBufferedChanges || machine.bufferedBytes >= ReplayRun.maxBufferedBytes {
            try flush()
        }
        guard index % 4096 == 0 else { return }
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
                file, "the state hash \(mark.hash.hex), revision \(position.revision) and v2 index \(position.keysIndex)")
        }
        guard marks.contains(where: { $0.mark == found }) else { return }
        if comparisons.lastHashIndex != index { comparisons.hashes += 1 }
        comparisons.lastHashIndex = index
    }

    /// Stops using a segment that contradicts the replay, if two other members agree with it. Their hashes must still be reproduced.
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
                reason: "the state hash is \(stored.state.state.hash.hex) at index \(index), but replaying the log gives "
                    + "\(machine.state.hash.hex); move the file away to replay without it")
        }
        comparisons.includesStoredState = true
    }
}
