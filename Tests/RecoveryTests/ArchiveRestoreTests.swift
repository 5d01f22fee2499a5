import Archiving
import History
import MVCC
import Raft
import Recovery
import SQLite
import StateTransfer
import StorageFiles
import TestSupport
import Testing

@Suite("Point-in-time restore from an archive")
struct ArchiveRestoreTests {
    private let scratch = TestDirectory()
    private let member = Restore(name: nil, peerURLs: nil, bump: 0)

    @Test(arguments: Soak.seeds(1, soak: 20))
    func restoreEqualsModelAtEveryIndex(seed: UInt64) throws {
        let log = ModelLog(seed: seed)
        // Neither member has all entries, and their segments overlap.
        let timeline = try ArchivingMember(scratch("a"), log, crashAfter: 15).archive(to: scratch("archive"))
        try ArchivingMember(scratch("b"), log, member: 2, segmentEnds: [22, 48, 55], bases: [48]).archive(
            to: scratch("archive"))
        for name in [ArchivingMember.segment(31, 45), ArchivingMember.segment(1, 22, member: 2)] {
            try FileOperations.remove(timeline + name)
        }
        let before = contents(scratch("archive"))
        for index in 1...60 {
            let plan = try ArchiveRestore(scratch("archive"), to: .index(UInt64(index)))
            let report = try plan.run(as: member, into: scratch("new"))
            try #require(
                try ModelLog.State(of: scratch("new")) == log.states[index], "index \(index)")
            #expect(report.replay.start.index == (index < 30 ? 0 : index < 48 ? 30 : 48))
            #expect(
                report.replay.comparisons.lastHashIndex ?? 0 >= index, "a recorded hash must confirm index \(index)")
            if index % 20 == 0 { #expect(try Check.run(scratch("new")).findings == []) }
            try FileOperations.removeTree(scratch("new"))
        }
        #expect(try RestoreVerification(scratch("archive")).problems == [])
        #expect(contents(scratch("archive")) == before)
    }

    @Test func timesAndRevisionsResolveToOneIndex() throws {
        let log = ModelLog()
        let archive = try ArchivingMember(scratch("a"), log).archive(to: scratch("archive"))
        func index(_ moment: Moment?, _ space: KeySpace = .v3) throws -> Int {
            Int(try ArchiveRestore(archive, to: moment, in: space).target.index)
        }
        #expect(
            try index(nil) == 60 && index(.time(ModelLog.time(99))) == 60 && index(.time(ModelLog.time(40) + 5)) == 40)
        let state = log.states[40]
        #expect(try index(.revision(state.revision)) == log.states.firstIndex { $0.revision == state.revision })
        #expect(
            try index(.revision(Int64(state.keysIndex)), .v2)
                == log.states.firstIndex { $0.keysIndex == state.keysIndex })
        #expect(failure { try index(.index(61)) }.contains("ends before that point in time"))
        let early = failure { try index(.time(ModelLog.time(-5))) }
        #expect(early.contains("the cluster is younger") && !early.contains("fetch"), "\(early)")
    }

    @Test func membersRestoredFromDifferentFilesJoinOneCluster() throws {
        let log = ModelLog()
        try ArchivingMember(scratch("a"), log).archive(to: scratch("one"))
        try ArchivingMember(scratch("b"), log, member: 2, segmentEnds: [22, 50], bases: [22]).archive(
            to: scratch("two"))
        let urls = ["a": ["http://a:1"], "b": ["http://b:1"]]
        func restore(_ archive: String, as name: String, to index: UInt64) throws -> Identity {
            try ArchiveRestore(scratch(archive), to: .index(index))
                .run(
                    as: Restore(name: name, peerURLs: urls[name], otherMembers: urls, bump: 0),
                    into: scratch("\(name)\(index)")
                )
                .member.identity
        }
        let first = try restore("one", as: "a", to: 40)
        let second = try restore("two", as: "b", to: 40)
        #expect(first.cluster == second.cluster && first.member != second.member)
        #expect(
            try DirectoryReader.storedState(DataDirectory(path: scratch("a40"))).state
                == DirectoryReader.storedState(DataDirectory(path: scratch("b40"))).state)
        #expect(try restore("two", as: "b", to: 41).cluster != first.cluster)
    }

    @Test func severalTimelinesAreListedAndNotGuessed() throws {
        let ours = try ArchivingMember(scratch("a"), ModelLog()).archive(to: scratch("archive"))
        let other = ModelLog(seed: 2)
        let theirs = try ArchivingMember(scratch("b"), other).archive(to: scratch("archive"))
        let ids = [ours, theirs].compactMap(Archive.timeline).map(\.description)
        let text = failure { try ArchiveRestore(scratch("archive")) }
        #expect(Set(ids).count == 2 && ids.allSatisfy(text.contains) && text.hasSuffix("--timeline"), "\(text)")
        #expect(failure { try ArchiveRestore(scratch("archive"), timeline: "1-2") }.contains("has no timeline 1-2"))
        _ = try ArchiveRestore(scratch("archive"), timeline: ids[1]).run(as: member, into: scratch("new"))
        #expect(try ModelLog.State(of: scratch("new")) == other.states[60])
        #expect(try RestoreVerification(scratch("archive")).timelines.map(\.replays.count) == [1, 1])
    }

    @Test func restoreOfTimelineDirectoryAllowsForTheTimelinesBesideIt() throws {
        let ours = try ArchivingMember(scratch("a"), ModelLog()).archive(to: scratch("archive"))
        let other = ModelLog(seed: 2)
        try ArchivingMember(scratch("b"), other).archive(to: scratch("archive"))
        try FileOperations.makeDirectories(scratch("archive/123456789abcdef0-1234"))
        let plan = try ArchiveRestore(ours, to: .index(10))
        let ends = [ModelLog(), other].map { max(UInt64($0.states[60].revision), $0.states[60].keysIndex) }
        #expect(plan.informed(member).knownEnd == ends.max())
        #expect(plan.notices.contains { $0.contains("123456789abcdef0-1234 is unreadable") })
    }

    @Test func secondBumpKeepsRejectingTheRevisionsThatTheFirstSkipped() throws {
        let log = ModelLog()
        let archive = try ArchivingMember(scratch("a"), log).archive(to: scratch("archive"))
        _ = try ArchiveRestore(archive).run(as: Restore(name: nil, peerURLs: nil, bump: 100), into: scratch("first"))
        _ = try Backup.make(of: scratch("first"), to: scratch("backup"))
        _ = try Restore(name: nil, peerURLs: nil, bump: 50).run(
            scratch("backup"), into: scratch("second"))
        let revisions = try DirectoryStatus(scratch("second")).revisions
        let old = log.states[60].revision
        #expect(
            revisions.compacted == old + 100 && revisions.skipped == old + 101..<old + 150
                && revisions.current == old + 150)
    }
}

@Suite("Corrupt archives give an error and never a wrong state")
struct CorruptArchiveTests {
    enum Corruption: CaseIterable {
        case truncated, halfPage, empty, garbage, flippedHeader, flippedEntry, flippedStates, missing, renamed,
            otherCluster
        case otherTimeline, forked
    }

    private let scratch = TestDirectory()
    private let log = ModelLog()
    private let timeline: String

    init() throws { timeline = try ArchivingMember(scratch("a"), log).archive(to: scratch("archive")) }

    private func apply(_ corruption: Corruption, to name: String) throws {
        let file = timeline + name
        let bytes = try Files.read(timeline + name)
        func replace(with log: ModelLog, cluster: UInt64 = 99) throws {
            let other = try ArchivingMember(scratch("other"), log, cluster: cluster)
            try FileOperations.rename(other.directory.history + name, to: file)
        }
        switch corruption {
        case .truncated: try Files.write(Array(bytes.dropLast(4096)), to: file)
        case .halfPage: try Files.write(Array(bytes.dropLast(100)), to: file)
        case .empty: try Files.write([], to: file)
        case .garbage: try Files.write(Array(repeating: 7, count: 9000), to: file)
        case .flippedHeader: try Files.write(bytes[..<20] + [bytes[20] ^ 8] + bytes[21...], to: file)
        case .flippedEntry: try ArchivingMember.corrupt(table: name.hasPrefix("/log") ? "log" : "revisions", of: file)
        case .flippedStates: try ArchivingMember.corrupt(table: name.hasPrefix("/log") ? "states" : "state", of: file)
        case .missing: try FileOperations.remove(file)
        case .renamed:
            try FileOperations.rename(
                file,
                to: timeline + (name.hasPrefix("/log") ? ArchivingMember.segment(31, 44) : ArchivingMember.base(31)))
        case .otherCluster: try replace(with: log, cluster: 98)
        case .otherTimeline: try replace(with: ModelLog(seed: 2))
        case .forked: try replace(with: ModelLog(fork: 20))
        }
    }

    /// Returns the error, or an empty text after checking the restored state.
    private func restore(to index: Int?) throws -> String {
        defer { try? FileOperations.removeTree(scratch("new")) }
        let text = failure {
            try ArchiveRestore(scratch("archive"), to: index.map { .index(UInt64($0)) })
                .run(as: Restore(name: nil, peerURLs: nil, bump: 0), into: scratch("new"))
        }
        if text.isEmpty { #expect(try ModelLog.State(of: scratch("new")) == log.states[index ?? 60]) }
        #expect(FileOperations.exists(scratch("new")) == text.isEmpty && !FileOperations.exists(scratch("new.partial")))
        return text
    }

    private func isForeign(_ corruption: Corruption) -> Bool {
        [.otherCluster, .otherTimeline, .forked].contains(corruption)
    }

    @Test(arguments: Corruption.allCases)
    func corruptSegmentStopsTheRestoreAndFailsVerification(corruption: Corruption) throws {
        try apply(corruption, to: ArchivingMember.segment(31, 45))
        let named =
            corruption == .missing ? "entries 31 to 45 are missing, between 2023-11-14T22:13:50" : "log-00000000000000"
        let text = try restore(to: nil)
        let problems = try RestoreVerification(scratch("archive")).problems
        // The last page may belong to the key index, without which the right state is restored.
        #expect(text.contains(named) || corruption == .halfPage && text.isEmpty, "\(text)")
        #expect(problems.contains { $0.contains(named) }, "\(text) \(problems)")
        #expect(try restore(to: 30).isEmpty != isForeign(corruption))
    }

    @Test(arguments: [Corruption.truncated, .empty, .flippedEntry])
    func corruptLastSegmentIsNotTakenForTheEnd(corruption: Corruption) throws {
        try apply(corruption, to: ArchivingMember.segment(46, 60))
        let text = try restore(to: nil)
        #expect(text.contains(ArchivingMember.segment(46, 60)) && text.contains("--to 45"), "\(text)")
        #expect(try restore(to: 45) == "")
    }

    @Test(arguments: Corruption.allCases)
    func corruptBaseIsReplacedByAnEarlierStart(corruption: Corruption) throws {
        try apply(corruption, to: ArchivingMember.base(30))
        #expect(try restore(to: nil).isEmpty != isForeign(corruption))
        #expect(try RestoreVerification(scratch("archive")).problems.isEmpty == (corruption == .missing))
    }

    @Test func missingFirstSegmentLimitsRestoresToTheBase() throws {
        try apply(.missing, to: ArchivingMember.segment(1, 15))
        #expect(try restore(to: nil) == "" && restore(to: 20).contains("restorable: index 30"))
        #expect(try RestoreVerification(scratch("archive")).notices.contains { $0.contains("before index 30") })
        try apply(.missing, to: ArchivingMember.base(30))
        #expect(try restore(to: nil).contains("no base snapshot"))
        #expect(try RestoreVerification(scratch("archive")).problems.contains { $0.contains("no base snapshot") })
    }

    @Test func gapBeforeABaseIsNamedButDoesNotStopTheRestore() throws {
        try apply(.missing, to: ArchivingMember.segment(16, 30))
        #expect(try restore(to: nil) == "" && restore(to: 20).contains("entries 16 to 30 are missing"))
        #expect(try ArchiveRestore(timeline).notices.contains { $0.contains("entries 16 to 30 are missing") })
        #expect(
            failure { try ArchiveRestore(timeline, to: .time(ModelLog.time(20))) }.contains(
                "entries 16 to 30 are missing"))
    }

    @Test(arguments: [Corruption.truncated, .flippedEntry])
    func anotherMembersCopyCoversForACorruptSegment(corruption: Corruption) throws {
        try ArchivingMember(scratch("b"), log, member: 2, segmentEnds: [33, 44, 50], bases: []).archive(
            to: scratch("archive"))
        try apply(corruption, to: ArchivingMember.segment(31, 45))
        #expect(try restore(to: nil) == "")
        #expect(
            try RestoreVerification(scratch("archive")).problems.contains {
                $0.contains(ArchivingMember.segment(31, 45))
            })
    }

    /// The page checksums are valid, so only the recorded state hashes can tell.
    @Test func alteredEntryIsFoundByTheNextRecordedHash() throws {
        let connection = try Connection(timeline + ArchivingMember.segment(46, 60), as: .scratch)
        let last = "SELECT max(\"index\") FROM changes WHERE action IN (1, 9) AND value IS NULL AND created IS NOT NULL"
        let index = Int(try #require(try connection.integer(last)))
        try connection.execute("UPDATE log SET value = x'5a' WHERE \"index\" = \(index)")
        connection.close()
        #expect(try restore(to: index).contains("records the state hash"))
        #expect(try RestoreVerification(scratch("archive")).problems.contains { $0.contains("records the state hash") })
    }

    @Test func backupIsVerifiedByRestoringIt() throws {
        let backup = timeline + ArchivingMember.base(30)
        #expect(try RestoreVerification(backup).backup?.applied.index == 30)
        try apply(.flippedEntry, to: ArchivingMember.base(30))
        #expect(try RestoreVerification(backup).problems.count == 1)
    }
}
