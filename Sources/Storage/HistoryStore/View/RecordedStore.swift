import History
import Raft
import RaftLog
import StateStore
import StateTransfer
import StorageFiles

/// The history of a data directory or of one timeline of an archive, with the complete states that belong to it.
///
/// Nothing is written anywhere: committed entries that a directory has not flushed yet are recorded in a segment in
/// memory. Confined to one thread.
package struct RecordedStore {
    package let history: RecordedHistory
    package let states: PastStates
    /// The state database or the backup; nil if the source has no readable one. It may lag behind `lastIndex`.
    package let stored: StateReader?
    /// The index of the newest state.
    package private(set) var lastIndex: UInt64
    /// Set if the source has, or may have, committed entries after `lastIndex`.
    package private(set) var staleness: StorageError?
    /// The errors of the files that are left out.
    package private(set) var skipped: [StorageError]

    package init(archive files: HistoryDirectory) throws(StorageError) {
        guard !files.windows.isEmpty else {
            throw files.unreadable.first?.error ?? .rejected("\(files.path) has no entries")
        }
        try self.init(files, tail: nil, stored: nil)
        staleness = files.unreadableAfterEnd.first?.error
    }

    /// A verified backup, whose history is its one state.
    package init(backup path: String) throws(StorageError) {
        let reader = try StateReader(path: path, as: .immutable)
        try self.init(nil, tail: nil, stored: (reader, StateMark(reader.state())))
    }

    /// - Parameter reader: The directory's databases, or the error with which they failed to open. The history then
    ///   takes their place as far as it can.
    /// - Parameter catalog: See `HistoryDirectory.init`.
    package init(
        _ directory: DataDirectory, reader: Result<DirectoryReader, StorageError>, catalog: SegmentCatalog? = nil,
        progress: ProgressReport?
    ) throws(StorageError) {
        do { try self.init(reader.get(), catalog, progress) } catch {
            try self.init(directory, failingWith: error, catalog, progress)
        }
    }

    private init(
        _ files: HistoryDirectory?, tail: SegmentCatalog.Item?, stored: (reader: StateReader, mark: StateMark)?
    )
        throws(StorageError)
    {
        let bases = files?.bases ?? []
        // The state database counts as a base, because it may lie in a gap.
        history = try RecordedHistory(
            (files?.history.parts.map(\.segment) ?? []) + [tail].compactMap { $0 },
            bases: bases.map(\.mark.position) + [stored?.mark.position].compactMap { $0 })
        var anchors = bases.map { base in
            PastStates.Anchor(index: base.mark.index, isBase: true) { () throws(StorageError) in try base.openVerified()
            }
        }
        if history.parts.first?.segment.header.start == .origin {
            anchors.append(PastStates.Anchor(index: 0, open: nil))
        }
        if let stored { anchors.append(PastStates.Anchor(index: stored.mark.index) { stored.reader }) }
        states = PastStates(history, anchors: anchors)
        self.stored = stored?.reader
        lastIndex = history.windows.last?.end.index ?? 0
        skipped = files?.unreadable.map(\.error) ?? []
    }

    // MARK: With the state database

    private init(_ reader: DirectoryReader, _ catalog: SegmentCatalog?, _ progress: ProgressReport?)
        throws(StorageError)
    {
        let stored = (reader: reader.stateReader, mark: StateMark(try reader.stateReader.state()))
        func recordTail() throws(StorageError) -> SegmentCatalog.Item? {
            let recorder = try TailRecorder(stored.reader)
            try LogReplay.run(reader.log, recorder.machine, upTo: reader.committed, progress: progress)
            return try recorder.finish(as: reader.log.identity)
        }
        let committed = reader.committed.value
        let last = reader.tail.position.index.value
        var tail: SegmentCatalog.Item?
        do throws(StorageError) {
            // The segments are listed after the state database was opened, so they reach at least as far.
            let files = try HistoryDirectory(
                of: reader.directory, cluster: reader.log.identity.cluster, catalog: catalog)
            try files.require(stored.mark, of: reader.directory.stateDatabase)
            if !files.windows.contains(where: { $0.contains(stored.mark.index) && $0.contains(committed) }) {
                tail = try recordTail()
            }
            try self.init(files, tail: tail, stored: stored)
        } catch {
            // A broken history must not hide the keys. If the error was the state database's, it occurs again here.
            if tail == nil { tail = try recordTail() }
            try self.init(nil, tail: tail, stored: stored)
            skipped.append(error)
        }
        // A running member may have recorded more since its log was read. Otherwise such entries may not be this log's.
        if lastIndex > last, reader.directory.lockHolder == .unlocked { lastIndex = committed }
    }

    // MARK: Without it

    /// The most segment bytes that are applied in memory to reach the entries that only the log has.
    private static let maxReplayedBytes = 128 << 20

    private init(
        _ directory: DataDirectory, failingWith failure: StorageError, _ catalog: SegmentCatalog?,
        _ progress: ProgressReport?
    ) throws(StorageError) {
        let log = try? DirectoryReader.logOnly(directory, allowsShortLog: true)
        guard let files = try? HistoryDirectory(of: directory, cluster: log?.identity.cluster, catalog: catalog),
            let end = files.windows.last?.end
        else { throw failure }
        guard let log, let last = try? log.last(), last.value >= end.index else {
            try self.init(files, tail: nil, stored: try? RecordedStore.openState(of: directory, agreeingWith: files))
            staleness = failure
            return
        }
        let caughtUp = last.value == end.index ? [] : try? RecordedStore.catchUp(files, with: log, progress)
        try self.init(files, tail: caughtUp?.first, stored: nil)
        if caughtUp != nil { skipped.append(failure) } else { staleness = failure }
    }

    private static func openState(of directory: DataDirectory, agreeingWith files: HistoryDirectory)
        throws(StorageError)
        -> (reader: StateReader, mark: StateMark)
    {
        let reader = try StateReader(directory.openReadOnly(directory.stateDatabase, Schema.state))
        let mark = StateMark(try reader.state())
        try files.require(mark, of: directory.stateDatabase)
        return (reader, mark)
    }

    /// Applies the last window from its newest base snapshot on, and then the log.
    ///
    /// - Returns: The segment of the applied entries, if there are any; nil if the two do not connect or are too large.
    private static func catchUp(_ files: HistoryDirectory, with log: LogContents, _ progress: ProgressReport?)
        throws(StorageError)
        -> [SegmentCatalog.Item]?
    {
        guard let window = files.restorable.last, window.end == files.windows.last?.end,
            window.end.index >= log.compactionPoint.position.index.value
        else { return nil }
        let base = files.bases.last { window.contains($0.mark.index) }
        let parts = files.history.parts.filter { $0.end > base?.mark.index ?? 0 }
        guard parts.reduce(0, { $0 + (FileOperations.size($1.segment.path) ?? 0) }) <= maxReplayedBytes else {
            return nil
        }
        let reader =
            if let base { try base.openVerified() } else { try StateWriter(":memory:", maxV2Events: 0).reader() }
        let recorder = try TailRecorder(reader)
        let machine = recorder.machine
        for part in parts {
            let segment = try part.segment.open()
            while machine.applied.index.value < part.end {
                for recorded in try segment.entries(after: machine.applied.index.value, upTo: part.end) {
                    _ = try machine.apply(recorded.entry)
                }
                progress?("applying the history", machine.applied.index.value, window.end.index)
            }
        }
        guard try log.link(at: machine.applied.index).position == machine.applied else { return nil }
        try LogReplay.run(log, machine, upTo: log.knownCommitIndex(stored: StoredState(machine)), progress: progress)
        return try recorder.finish(as: log.identity).map { [$0] } ?? []
    }
}

/// Applies entries in memory on top of a stored state, and records them with the server's segment writer.
private struct TailRecorder {
    let machine: StateMachine
    private let reader: StateReader
    private let start: StateMark

    init(_ reader: StateReader) throws(StorageError) {
        let machine = try StateMachine(reader: reader, maxV2Events: StateReader.defaultMaxV2Events)
        machine.isRecording = true
        self.machine = machine
        self.reader = reader
        start = StateMark(machine.state)
    }

    /// Nil if no entry was applied.
    func finish(as identity: Identity) throws(StorageError) -> SegmentCatalog.Item? {
        guard let buffer = machine.freeze() else { return nil }
        let writer = try SegmentWriter(":memory:", identity: identity, start: start, format: buffer.state.format)
        try writer.append(buffer, end: StateMark(buffer.state), stored: reader, maxBytes: .max)
        let file = HistoryFile(.openSegment(first: start.index + 1, attempt: 1), member: identity.member)
        return try Segment(writer.finishInMemory(), file).map(SegmentCatalog.Item.init(inMemory:))
    }
}

extension BaseSnapshot {
    fileprivate func openVerified() throws(StorageError) -> StateReader {
        try verify()
        return try read { (path) throws(StorageError) in try StateReader(path: path, as: .immutable) }
    }
}

extension HistoryDirectory {
    /// Throws if the history has the index of `mark`, but another state there.
    fileprivate func require(_ mark: StateMark, of file: String) throws(StorageError) {
        guard windows.contains(where: { $0.contains(mark.index) }),
            let recorded = try? history.position(at: mark.index),
            recorded != mark.position
        else { return }
        throw .rejected("\(path) and \(file) disagree about index \(mark.index), so they belong to different histories")
    }
}
