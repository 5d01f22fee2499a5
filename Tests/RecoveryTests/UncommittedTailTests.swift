import Codec
import History
import Raft
import RaftLog
import Recovery
import StateTransfer
import StorageFiles
import Testing

private typealias Fixture = MemberFixture

@Suite("Offline commands and entries that are not known to be committed")
struct UncommittedTailTests {
    private let scratch = TestDirectory()
    private let tail = UncommittedTail(committed: 5, last: 7)

    /// One of three members. Entry 4 is applied, entry 5 is committed, and entries 6 and 7 may or may not be committed.
    private func deposedLeader(compactedUpTo: Index = 0) throws -> MemberFixture {
        let payloads =
            [1, 2, 3].map { Fixture.add($0) } + ["stored", "committed", "unknown", "unknown too"].map(Fixture.put)
        return try Fixture(scratch("source"), payloads, commit: 5, applied: 4, compactedUpTo: compactedUpTo)
    }

    private func value(in path: String) throws -> String? {
        try KeyListing(path).state(of: Array("k".utf8)).map { String(decoding: $0.value, as: UTF8.self) }
    }

    @Test func inspectionStopsAtCommitIndex() throws {
        let source = try deposedLeader()
        #expect(try value(in: source.path) == "committed")
        let status = try DirectoryStatus(source.path)
        #expect(status.applied.index == 5 && status.last == 7 && status.uncommittedTail == tail)
        let check = try Check.run(source.path)
        #expect(check.findings == [] && check.notes.contains { $0.contains("2 entries at the end of the log") })
        var flagged: [Index] = []
        try LogListing().visit(source.path) { line in
            if !line.isKnownCommitted { flagged.append(line.entry.index) }
            return true
        }
        #expect(flagged == [6, 7])
    }

    @Test func historyEndsAtCommitIndex() throws {
        let view = try StoreView(deposedLeader().path)
        #expect(view.uncommittedTail == tail && view.changes.windows.last?.end.index == 5)
        #expect(try view.index(at: .time(.max - 1), in: .v3) == 5)
        #expect(throws: HistoryError.self) { try view.index(at: .index(6), in: .v3) }
    }

    @Test func backupsOmitAndReportUncommittedTail() throws {
        let source = try deposedLeader()
        #expect(try Backup.make(of: source.path, to: scratch("backup")).doubt.omittedTail == tail)
        #expect(try value(in: scratch("backup")) == "committed")
        let export = try EtcdExport.run(source.path, to: scratch("export"))
        #expect(export.revision == 3 && export.notices.first == tail?.omissionNotice)
        #expect(export.notices.contains { $0.contains("other voters") })
        #expect(try Restore.backUp(source.path, into: scratch("new")).notices.contains { $0.contains("2 entries") })
        #expect(try value(in: scratch("new")) == "committed")
    }

    @Test(arguments: ["compact", "replay"], [0, 4] as [UInt64])
    func rebuildKeepsTailTermAndVoteUnapplied(command: String, compactedUpTo: UInt64) throws {
        let source = try deposedLeader(compactedUpTo: Index(compactedUpTo))
        let new = DataDirectory(path: scratch("new"))
        if command == "compact" {
            #expect(try Compaction.run(source.path, into: new.path).uncommittedTail == tail)
        } else {
            #expect(try Replay().run(source.path, into: new.path).uncommittedTail == tail)
        }
        #expect(try Check.run(new.path).findings == [])
        #expect(try DirectoryReader(new).currentState().applied.index == 5)
        let log = try LogStore(new.log)
        #expect(log.hardState == source.hardState && log.identity.member == Fixture.identity.member)
        #expect(try log.entries(after: 5, limit: 10) == Array(source.entries[5...]))
        #expect(try log.tail == LogStore(source.directory.log).tail)
    }

    @Test func rebuildRejectsRunningMember() throws {
        let source = try deposedLeader()
        _ = try source.directory.openForServing()
        defer { source.directory.unlock() }
        #expect(throws: StorageError.self) { try Compaction.run(source.path, into: scratch("compacted")) }
        #expect(throws: StorageError.self) { try Replay().run(source.path, into: scratch("replayed")) }
    }

    @Test func replayToAnIndexStartsNewCluster() throws {
        let source = try deposedLeader()
        #expect(throws: StorageError.self) { try Replay(to: 6).run(source.path, into: scratch("new")) }
        _ = try Replay(to: 4).run(source.path, into: scratch("new"))
        let status = try DirectoryStatus(scratch("new"))
        #expect(
            status.identity.cluster != Fixture.identity.cluster && status.identity.member != Fixture.identity.member)
        #expect(status.members.map(\.id) == [status.identity.member])
        #expect(try value(in: scratch("new")) == "stored")
        #expect(try Check.run(scratch("new")).findings == [])
    }

    @Test func replayOfCompactedLogReportsNoComparison() throws {
        #expect(try Replay().run(deposedLeader(compactedUpTo: 4).path, into: scratch("new")).isSameAsSource == nil)
    }

    @Test func soleVoterCommitsUpToTheEntryThatAddsAnother() throws {
        let put = Fixture.put("v")
        let removal = MembershipCodec.encode(.remove(MemberID(2)), time: 0, request: 0)
        let cases: [(log: [EntryPayload], committed: Index)] = [
            ([Fixture.add(1), put, put], 3),
            ([Fixture.add(1), Fixture.add(2, isLearner: true), put], 3),
            ([Fixture.add(1), put, Fixture.add(2), put], 3),
            ([Fixture.add(1), Fixture.add(2), put, removal, put], 5),
            ([Fixture.add(2), Fixture.add(1, isLearner: true), put], 1),
        ]
        for (number, expected) in cases.enumerated() {
            let member = try Fixture(scratch("\(number)"), expected.log, commit: 1, applied: 1)
            #expect(try DirectoryStatus(member.path).commit == expected.committed, "case \(number)")
        }
    }
}
