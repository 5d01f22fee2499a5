import History
import HistoryStore
import Raft
import RaftLog
import Recovery
import StateStore
import StateTransfer
import StorageFiles
import TestSupport

/// A data directory that applies a model's log as a member does, with flushes, segment ends, crashes and gaps at random
/// points.
final class RecordingMember {
    struct Faults {
        var hasCrashes = true
        var hasGaps = false
        var hasBases = false
    }

    let model: HistoryModel
    let directory: DataDirectory
    private(set) var fixture: StateFixture
    private(set) var writer: HistoryWriter
    /// The entries that some segment has.
    private(set) var recorded = Set<UInt64>()
    private(set) var bases: [UInt64] = []
    /// The number of entries whose removal of a large v2 subtree was left to the flush.
    private(set) var deferredRemovals = 0
    private let temporary: TemporaryDirectory
    private let identity: Identity
    private let faults: Faults
    private var random: SeededGenerator
    /// The state database that a power loss leaves.
    private var durable: DiskImage?

    init(_ model: HistoryModel, seed: UInt64, _ faults: Faults = Faults(), identity: Identity = Logs.identity) throws {
        let temporary = try TemporaryDirectory()
        let directory = DataDirectory(path: temporary.file("data"))
        try FileOperations.makeDirectories(directory.history)
        self.model = model
        self.faults = faults
        self.temporary = temporary
        self.directory = directory
        self.identity = identity
        random = SeededGenerator(seed: seed)
        (fixture, writer) = try Self.open(directory, identity)
    }

    private static func open(_ directory: DataDirectory, _ identity: Identity) throws -> (StateFixture, HistoryWriter) {
        let fixture = try StateFixture(directory.stateDatabase, maxHashedSubtreeNodes: 2)
        let writer = HistoryWriter(directory: directory.history, identity: identity)
        fixture.stateMachine.isRecording = true
        fixture.store.history = writer
        return (fixture, writer)
    }

    var applied: UInt64 { fixture.stateMachine.applied.index.value }
    var flushed: UInt64 { fixture.store.state.applied.index.value }

    /// Applies the entries up to `end`, and flushes them.
    func run(upTo end: UInt64) throws {
        while applied < end {
            let wasStale = fixture.stateMachine.isHashStale
            _ = try fixture.stateMachine.apply(model.entries[Int(applied)])
            if !wasStale, fixture.stateMachine.isHashStale { deferredRemovals += 1 }
            try disturb()
        }
        try track { try fixture.flush() }
    }

    private func disturb() throws {
        switch random.below(200) {
        // Further entries are applied while a buffer is frozen.
        case 0..<20: fixture.freeze()
        case 20..<45: try track { try fixture.finishWriting() }
        case 45..<52: _ = try fixture.store.compactStep(maxChanges: 10)
        case 52..<55: writer.endSegment()
        case 55..<59: try closeEndedSegments()
        case 59..<62 where faults.hasCrashes:
            try fixture.store.close()
            durable = try DiskImage(of: directory.stateDatabase)
            (fixture, writer) = try Self.open(directory, identity)
        case 62..<64 where faults.hasCrashes:
            guard let durable else { return }
            try fixture.store.close()
            fixture.reader.close()
            try FileOperations.remove(directory.stateDatabase + "-checkpoint")
            try durable.restore(to: directory.stateDatabase)
            self.durable = nil
            (fixture, writer) = try Self.open(directory, identity)
        case 64..<67 where faults.hasGaps:
            // Either the flush is rejected outright, or it fails after some of its rows.
            writer.setLimits(HistoryWriter.Limits(flushBytes: random.pick([0, 1])))
            fixture.freeze()
            try fixture.finishWriting()
            writer.setLimits(HistoryWriter.Limits())
        case 67..<71 where faults.hasBases: try makeBase()
        default: break
        }
    }

    private func track(_ flush: () throws -> Void) throws {
        let start = flushed
        try flush()
        recorded.formUnion(start + 1..<flushed + 1)
    }

    /// Returns the path of a base snapshot of the flushed state.
    @discardableResult
    func makeBase() throws -> String {
        let path = directory.history + "/" + HistoryFile(.base(index: flushed), member: Logs.identity.member).name
        guard !bases.contains(flushed) else { return path }
        try PreparedCopy(.base, of: directory.stateDatabase, identity: Logs.identity, at: path).save()
        bases.append(flushed)
        return path
    }

    func closeEndedSegments() throws {
        for file in writer.endedSegments() { _ = try HistoryWriter.close(file, in: directory.history) }
    }

    /// Writes `log.db` with the entries up to `end`. Its hard state knows of no commit beyond the compaction point.
    func writeLog(upTo end: UInt64, compactedUpTo: UInt64 = 0) throws {
        try LogStore.create(
            directory.log, identity: Logs.identity, hardState: HardState(term: 1000, commit: Index(compactedUpTo)),
            entries: Array(model.entries[..<Int(end)]))
        let log = try LogStore(directory.log)
        while try !log.compactStep(upTo: Index(compactedUpTo)) {}
        try log.close()
    }

    /// Stops the member with all of the model's entries in its log, which is compacted as far as they are flushed.
    func stop() throws {
        writer.endSegment()
        try fixture.store.close()
        fixture.reader.close()
        try writeLog(upTo: model.last, compactedUpTo: flushed)
    }

    /// Closes all segments, and returns an archive that has the history's files.
    func makeArchive() throws -> String {
        writer.endSegment()
        try closeEndedSegments()
        let timeline = Timeline(cluster: Logs.identity.cluster, number: fixture.stateMachine.timeline)
        let target = temporary.file("archive/\(timeline)")
        try FileOperations.makeDirectories(target)
        for file in HistoryFile.all(in: directory.history) {
            try FileOperations.copy(directory.history + "/" + file.name, to: target + "/" + file.name)
        }
        return temporary.file("archive")
    }

    func history() throws -> RecordedHistory {
        try RecordedHistory(SegmentCatalog(directory: directory.history).list().segments)
    }

    /// The windows that a set of recorded entries forms.
    static func windows(of recorded: Set<UInt64>) -> [ClosedRange<UInt64>] {
        recorded.sorted().reduce(into: []) { windows, index in
            let start = windows.last?.upperBound == index - 1 ? windows.removeLast().lowerBound : index - 1
            windows.append(start...index)
        }
    }
}

extension StoreView {
    func keys(_ selection: KeySelection, at index: UInt64) throws -> [KeyAndState] {
        var found: [KeyAndState] = []
        try scan(selection, at: index) { key, state in
            found.append(KeyAndState(key: key, state: state))
            return .next
        }
        return found
    }
}

extension RecordedHistory {
    func changes(of selection: KeySelection, after start: UInt64, upTo end: UInt64) throws -> [KeyChange] {
        var found: [KeyChange] = []
        try visitChanges(of: selection, after: start, upTo: end) {
            found.append($0)
            return true
        }
        return found
    }

    func allDifferences(of selection: KeySelection, after start: UInt64, upTo end: UInt64, limit: PageLimit) throws
        -> [KeyDifference]
    {
        let page = try differences(of: selection, after: start, upTo: end, limit: limit)
        let own = page.differences.map { KeyDifference(before: $0.before, last: $0.last.canonical) }
        guard let next = page.next else { return own }
        return try own + allDifferences(of: selection.resuming(at: next), after: start, upTo: end, limit: limit)
    }
}
