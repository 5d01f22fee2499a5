import Codec
import History
import HistoryStore
import MVCC
import Raft
import Recovery
import StateStore
import StateTransfer
import StorageFiles
import TestSupport
import Testing

@Suite("How current the files of a data directory are")
struct FreshnessTests {
    private let scratch = TestDirectory()
    private let payloads = [1, 2, 3].map { MemberFixture.add($0) } + ["4", "5", "6", "7"].map(MemberFixture.put)

    /// One of three members, whose databases prove only 4 entries to be committed.
    private func member(logEnd: Int, history: [EntryPayload], log: [EntryPayload]? = nil) throws -> String {
        let member = try MemberFixture(scratch("data"), Array((log ?? payloads).prefix(logEnd)), commit: 4, applied: 4)
        try FileOperations.makeDirectories(member.directory.history)
        let store = try StateWriter(scratch("lost.db"), maxV2Events: 1000)
        let machine = try StateMachine(reader: store.reader(), maxV2Events: 1000)
        let writer = HistoryWriter(directory: member.directory.history, identity: MemberFixture.identity)
        store.history = writer
        machine.isRecording = true
        for (index, payload) in zip(UInt64(1)..., history) {
            _ = try machine.apply(LogEntry(index: Index(index), term: 2, payload: payload))
        }
        try machine.flush(to: store)
        try store.close()
        writer.endSegment()
        return member.path
    }

    @Test func endOfTheHistoryProvesACommitToEveryCommand() throws {
        let path = try member(logEnd: 7, history: Array(payloads.prefix(6)))
        let tail = UncommittedTail(committed: 6, last: 7)
        #expect(try DirectoryStatus(path).uncommittedTail == tail)
        #expect(try Backup.make(of: path, to: scratch("backup")).manifest.applied.index == 6)
        #expect(try Compaction.run(path, into: scratch("compacted")).uncommittedTail == tail)
        #expect(try Check.run(path).notes.contains { $0.contains("1 entry at the end of the log") })
        #expect(try Replay(to: .latest).run(path, into: scratch("new")).uncommittedTail == tail)
        #expect(try Replay(to: 5).run(path, into: scratch("earlier")).notices == [])
    }

    @Test func historyOfAnotherClusterWithTheSameIDProvesNothing() throws {
        let put = MVCCCommand.operation(.put(PutRequest(key: [1], value: [])))
        let other = MVCCCodec.encode(put, time: SampleDirectory.startTime + 1, client: [], request: 0)
        #expect(
            try DirectoryStatus(member(logEnd: 7, history: Array(payloads.prefix(4)) + [other, other])).commit == 4)
    }

    @Test func historyBeyondTheLogIsReplayedAndOtherwiseNamed() throws {
        let path = try member(logEnd: 5, history: payloads)
        let (manifest, doubt) = try Backup.make(of: path, to: scratch("backup"))
        #expect(manifest.applied.index == 5)
        #expect(doubt.notices.contains { $0.contains("entries 6 to 7 are omitted") }, "\(doubt.notices)")
        for (name, moment) in [("latest", Moment.latest), ("time", .time(SampleDirectory.startTime + 1))] {
            #expect(try Replay(to: moment).run(path, into: scratch(name)).state.applied.index == 7)
        }
    }

    @Test(arguments: [true, false])
    func copyOfAStoppedMemberIsDoubtfulIfItHasOtherVoters(isAlone: Bool) throws {
        let log = payloads.prefix(isAlone ? 1 : 3) + [MemberFixture.put("v"), .empty]
        let path = try MemberFixture(scratch("data"), Array(log), commit: Index(UInt64(log.count)), applied: log.count)
            .path
        #expect(try Restore.backUp(path, into: scratch("copy")).isDoubtful == !isAlone)
        #expect(try EtcdExport.run(path, to: scratch("export")).isDoubtful == !isAlone)
        #expect(try SavedSnapshot(path + "/member/snap/db").isDoubtful == !isAlone)
        #expect(try Replay(to: .latest).run(path, into: scratch("new")).isDoubtful == !isAlone)
    }

    @Test func backupOfASoleMemberIsDoubtfulIfTheHistoryIsAheadOfTheLog() throws {
        let history = payloads.prefix(1) + ["2", "3", "4", "5", "6"].map(MemberFixture.put)
        let path = try member(logEnd: 5, history: Array(history), log: Array(history))
        #expect(try Backup.make(of: path, to: scratch("backup")).doubt.isDoubtful)
    }

    @Test func viewWithACatalogDoesNotOpenClosedSegmentsAgain() throws {
        let directory = try ArchivingMember(scratch("data"), ModelLog()).directory
        let catalog = SegmentCatalog(directory: directory.history)
        _ = try StoreView(directory.path, catalog: catalog)
        try Files.write([1, 2, 3], to: directory.history + ArchivingMember.segment(1, 15))
        #expect(try StoreView(directory.path, catalog: catalog).notices == [])
        #expect(try StoreView(directory.path).notices.count == 1)
    }
}
