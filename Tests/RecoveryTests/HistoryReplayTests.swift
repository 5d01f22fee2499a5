import History
import HistoryStore
import Raft
import Recovery
import SQLite
import StateStore
import StorageFiles
import TestSupport
import Testing

@Suite("Replay of a data directory from its history")
struct HistoryReplayTests {
    private let scratch = TestDirectory()
    private let log = ModelLog()

    /// A single member whose history and state database end at 55, and whose log has the entries 51 to 60.
    private func member() throws -> DataDirectory {
        try ArchivingMember(scratch("data"), log, segmentEnds: [15, 30, 45, 55], bases: [15, 30], compactedUpTo: 50)
            .directory
    }

    private func removeState(of directory: DataDirectory) throws {
        for suffix in ["", "-wal", "-shm"] { try FileOperations.remove(directory.stateDatabase + suffix) }
    }

    @Test(arguments: ["intact", "missing", "garbage", "flipped"])
    func compactedLogIsReplayedWhateverTheStateDatabase(condition: String) throws {
        let directory = try member()
        if ["missing", "garbage"].contains(condition) { try removeState(of: directory) }
        if condition == "garbage" { try Files.write(Array(repeating: 7, count: 9000), to: directory.stateDatabase) }
        if condition == "flipped" { try ArchivingMember.corrupt(table: "newest", of: directory.stateDatabase) }
        let before = contents(directory.history)
        let report = try Replay().run(directory.path, into: scratch("new"))
        #expect(report.replay.start.index == 30 && report.replay.replayed == 30 && report.uncommittedTail == nil)
        #expect(report.replay.comparisons.entries == 25 && report.replay.comparisons.lastHashIndex == 55)
        #expect((report.isSameAsSource == true) == ["intact", "flipped"].contains(condition))
        #expect(try ModelLog.State(of: scratch("new")) == log.states[60])
        #expect(try Check.run(scratch("new")).findings == [])
        #expect(contents(directory.history) == before)
    }

    @Test func newDirectoryKeepsTheHistoryAndExtendsItWithoutAGap() throws {
        _ = try Replay().run(member().path, into: scratch("new"))
        let history = try HistoryDirectory(of: DataDirectory(path: scratch("new")), cluster: nil)
        #expect(history.restorable.map { [$0.start.index, $0.end.index] } == [[0, 60]] && history.bases.count == 2)
        #expect(try RestoreVerification(history.path).problems == [])
    }

    @Test func historyContinuesAcrossAForcedNewCluster() throws {
        let log = ModelLog(forcedAt: 40)
        let directory = try ArchivingMember(scratch("data"), log, compactedUpTo: 50).directory
        try #require(try Set(HistoryDirectory(of: directory, cluster: nil).segments.map(\.header.timeline)).count > 1)
        #expect(try RestoreVerification(directory.history).problems == [])
        try removeState(of: directory)
        _ = try Replay().run(directory.path, into: scratch("new"))
        #expect(try ModelLog.State(of: scratch("new")) == log.states[60])
    }

    @Test func corruptBaseIsSkippedAndNamed() throws {
        let directory = try member()
        try ArchivingMember.corrupt(table: "revisions", of: directory.history + ArchivingMember.base(30))
        let report = try Replay().run(directory.path, into: scratch("new"))
        #expect(
            report.replay.start.index == 15 && report.skipped.contains { "\($0)".contains(ArchivingMember.base(30)) })
        #expect(try ModelLog.State(of: scratch("new")) == log.states[60])
    }

    @Test func gapIsBridgedOnlyByTheStateDatabase() throws {
        let directory = try member()
        try FileOperations.remove(directory.history + ArchivingMember.segment(31, 45))
        #expect(try Replay().run(directory.path, into: scratch("new")).replay.start == .storedState(55))
        try removeState(of: directory)
        let text = failure { try Replay().run(directory.path, into: scratch("none")) }
        #expect(
            text.contains("entries 31 to 45 are missing") && !FileOperations.exists(scratch("none.partial")), "\(text)")
    }

    @Test func historyOfAnotherClusterWithTheSameIDIsRejected() throws {
        let directory = try member()
        let other = try ArchivingMember(scratch("other"), ModelLog(seed: 2), segmentEnds: [30, 55])
        try FileOperations.removeTree(directory.history)
        try FileOperations.rename(other.directory.history, to: directory.history)
        try removeState(of: directory)
        #expect(failure { try Replay().run(directory.path, into: scratch("new")) }.contains("another cluster"))
    }

    /// With the history, the moments lie before the compaction point and after the last segment.
    @Test(arguments: [true, false], [20, 58])
    func everyFormOfMomentResolves(hasHistory: Bool, index: Int) throws {
        let directory = hasHistory ? try member() : try ArchivingMember(scratch("data"), log).directory
        if !hasHistory { try FileOperations.removeTree(directory.history) }
        try removeState(of: directory)
        let state = log.states[index]
        let cases: [(Moment, KeySpace, Int?)] = [
            (.index(UInt64(index)), .v3, index), (.time(ModelLog.time(index) + 1), .v3, index),
            (.revision(state.revision), .v3, log.states.firstIndex { $0.revision == state.revision }),
            (.revision(Int64(state.keysIndex)), .v2, log.states.firstIndex { $0.keysIndex == state.keysIndex }),
        ]
        for (number, (moment, space, expected)) in cases.enumerated() {
            var replay = Replay(exactlyTo: moment)
            replay.space = space
            #expect(
                Int(try replay.run(directory.path, into: scratch("\(number)")).state.applied.index.value) == expected,
                "\(moment)"
            )
            #expect(try ModelLog.State(of: scratch("\(number)")) == log.states[expected ?? 0])
        }
        #expect(
            failure { try Replay(to: .revision(999)).run(directory.path, into: scratch("late")) }.contains("end at @"))
    }

    @Test func openSegmentWithHotJournalIsReadWithoutChangingIt() throws {
        let directory = try member()
        let running = scratch("running.db")
        let name = HistoryFile(.openSegment(first: 46, attempt: 1), member: MemberID(1)).name
        try FileOperations.rename(directory.history + ArchivingMember.segment(46, 55), to: running)
        let writer = try Connection(running, as: .segmentWriter)
        // The small cache makes SQLite sync the journal and overwrite pages before the commit.
        try writer.execute("PRAGMA cache_size=1")
        writer.releaseCacheMemory()
        try writer.execute("BEGIN; DELETE FROM states; UPDATE log SET value = zeroblob(50000)")
        for suffix in ["", "-journal"] {
            try FileOperations.copy(running + suffix, to: directory.history + "/" + name + suffix)
        }
        writer.close()
        try #require(
            SegmentCatalog(directory: directory.history).list().unreadable.count == 1, "the journal must be hot")
        try removeState(of: directory)
        let before = contents(directory.history)
        #expect(try Replay().run(directory.path, into: scratch("new")).replay.comparisons.lastHashIndex == 55)
        #expect(try ModelLog.State(of: scratch("new")) == log.states[60] && contents(directory.history) == before)
    }
}
