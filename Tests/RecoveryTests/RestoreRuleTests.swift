import Codec
import History
import MVCC
import Raft
import RaftLog
import Recovery
import StateStore
import StateTransfer
import StorageFiles
import Testing
import V2Store

@Suite("Every restore follows one rule")
struct RestoreRuleTests {
    private let scratch = TestDirectory()
    private let startOf2027: Int64 = 1_798_761_600_000_000_000
    private let reading: UInt64 = 365 * 86_400 * 50_000
    private let urls = ["a": ["http://a:2380"], "b": ["http://b:2380"], "c": ["http://c:2380"]]

    private func backUp(_ payloads: [EntryPayload], as name: String = "backup") throws {
        let all = [MemberFixture.add(1)] + payloads
        _ = try Backup.make(
            of: MemberFixture(scratch(name + ".dir"), all, commit: 1, applied: all.count).path, to: scratch(name))
    }

    @discardableResult
    private func restore(
        _ source: String, into name: String, bump: UInt64? = nil, afterSeconds seconds: Int64 = 0, isAlone: Bool = true,
        knownEnd: UInt64 = 0
    ) throws -> Restore.Report {
        var restore = Restore(name: "a", peerURLs: urls["a"], otherMembers: isAlone ? [:] : urls, bump: bump)
        restore.time = startOf2027 + seconds * 1_000_000_000
        restore.knownEnd = knownEnd
        return try restore.run(scratch(source), into: scratch(name))
    }

    private func counters(_ name: String) throws -> Counters {
        Counters(try DirectoryReader(DataDirectory(path: scratch(name))).currentState().state)
    }

    private func put(_ key: UInt8, lease: Int64 = 0) -> EntryPayload {
        var request = PutRequest(key: [key], value: [])
        request.lease = lease
        return MemberFixture.payload(.operation(.put(request)))
    }

    @Test func bothCountersContinueFromTheClock() throws {
        try backUp((1...20).map { put($0) })
        _ = try EtcdExport.run(scratch("backup"), to: scratch("etcd"))
        let first = try restore("backup", into: "first")
        #expect(try counters("first") == Counters(revision: reading, keysIndex: reading) && first.notices.isEmpty)
        #expect(try DirectoryStatus(scratch("first")).revisions.compacted == 0)
        let second = try restore("etcd", into: "second", afterSeconds: 1)
        #expect(try counters("second") == Counters(revision: reading + 50_000, keysIndex: reading + 50_000))
        let again = try restore("backup", into: "again")
        #expect(Set([first, second, again].map(\.member.identity.cluster)).count == 3)
    }

    @Test func onlyASourceAheadOfTheClockGetsAConstantAndAWarning() throws {
        try backUp([put(1)])
        try restore("backup", into: "first")
        _ = try Backup.make(of: scratch("first"), to: scratch("later"))
        #expect(
            try restore("later", into: "second", afterSeconds: 1).notices
                == ["the revisions below \(reading), from before an earlier restore, are compacted"])
        #expect(try counters("second").revision == reading + 50_000)
        let ahead = try restore("later", into: "third", afterSeconds: -1)
        #expect(try counters("third").revision == reading + 1_000_000_000)
        #expect(ahead.notices.count { $0.contains("ahead of the clock") } == 1)
        try restore("backup", into: "fourth", knownEnd: reading + 7)
        #expect(try counters("fourth").keysIndex == reading + 1_000_000_007)
        let wrong = try restore("backup", into: "fifth", afterSeconds: -1_000_000_000)
        #expect(
            try counters("fifth").revision == 1_000_000_002 && wrong.notices.contains { $0.contains("before 2026") })
    }

    @Test func explicitBumpIsExact() throws {
        try backUp([])
        try restore("backup", into: "zero", bump: 0)
        try restore("backup", into: "new", bump: 1000, knownEnd: reading)
        #expect(try counters("zero").revision == 1)
        #expect(try counters("new") == Counters(revision: 1001, keysIndex: counters("zero").keysIndex + 1000))
    }

    @Test(arguments: [nil, 0, 5] as [UInt64?])
    func shortLeasesAndTTLsEndUnlessNothingWasLost(bump: UInt64?) throws {
        let time = startOf2027 - 1000 * 1_000_000_000
        func set(_ path: String, ttl: Int64, secondsAgo: Int64 = 0) -> EntryPayload {
            var command = Command(.set, TreePath(path))
            command.expiration = time + (ttl - secondsAgo) * 1_000_000_000
            return CommandCodec.encode(command, time: time - secondsAgo * 1_000_000_000, client: [], request: 0)
        }
        try backUp(
            [(1, 20), (2, 61)].flatMap {
                [MemberFixture.payload(.grant(lease: $0, seconds: $1)), put(UInt8($0), lease: $0)]
            }
                + [set("/long", ttl: 90, secondsAgo: 50), set("/lock", ttl: 30, secondsAgo: 25), set("/kept", ttl: 61)])
        try restore("backup", into: "new", bump: bump)
        let directory = DataDirectory(path: scratch("new"))
        let machine = try DirectoryReader(directory).currentState()
        #expect([1, 2].map { machine.seconds(ofLease: $0) } == [bump == 0 ? 20 : nil, 61])
        #expect(try machine.keys(ofLease: 1).isEmpty == (bump != 0))
        let paths = try ["/kept", "/lock", "/long"].filter { try machine.tree.table.node(at: TreePath($0)) != nil }
        #expect(paths == (bump == 0 ? ["/kept", "/lock", "/long"] : ["/kept", "/long"]))
        #expect(try directory.holdSeconds() == (bump == 0 ? 0 : 30))
        #expect(try Check.run(scratch("new")).findings == [])
        _ = try Compaction.run(scratch("new"), into: scratch("copy"))
        #expect(try DataDirectory(path: scratch("copy")).holdSeconds() == directory.holdSeconds())
    }

    @Test func secondRestoreKeepsTheWaitOfOneThatNeverStarted() throws {
        try backUp([MemberFixture.payload(.grant(lease: 1, seconds: 60))])
        try restore("backup", into: "first")
        _ = try Replay(to: .latest).run(scratch("first"), into: scratch("replayed"))
        _ = try Restore.backUp(scratch("first"), into: scratch("copied"))
        for name in ["replayed", "copied"] { #expect(try DataDirectory(path: scratch(name)).holdSeconds() == 60) }
    }

    @Test func backupOfARestoreThatNeverStartedLeadsToTheSameWait() throws {
        try backUp([MemberFixture.payload(.grant(lease: 1, seconds: 45)), put(1, lease: 1)])
        try restore("backup", into: "first")
        #expect(try !Backup.make(of: scratch("first"), to: scratch("later")).doubt.isDoubtful)
        try restore("later", into: "second", afterSeconds: 1)
        let second = DataDirectory(path: scratch("second"))
        #expect(try second.holdSeconds() == 45 && DirectoryReader(second).currentState().seconds(ofLease: 1) == nil)
    }

    @Test func backupHasTheWritesOfAMemberThatIgnoredTheWait() throws {
        try backUp([MemberFixture.payload(.grant(lease: 1, seconds: 45))])
        try restore("backup", into: "first")
        let directory = DataDirectory(path: scratch("first"))
        let tail = try DirectoryReader(directory).tail.position
        let write = LogEntry(index: tail.index.next, term: tail.term.next, payload: put(2))
        let log = try LogStore(directory.log)
        try log.write(HardState(term: write.term, commit: write.index), [write])
        try log.close()
        #expect(try Backup.make(of: scratch("first"), to: scratch("later")).manifest.applied.index == write.index)
    }

    @Test func hostHasNoLogUntilItHasAgreedAndFinishingCanBeRepeated() throws {
        try backUp([put(1)])
        try restore("backup", into: "a", isAlone: false)
        let directory = DataDirectory(path: scratch("a"))
        #expect(directory.awaitsAgreement && !FileOperations.exists(directory.member + "/log.db"))
        #expect(try Check.run(scratch("a")).findings == [] && counters("a").revision == 2)
        #expect(failure { try Compaction.run(scratch("a"), into: scratch("copy")) }.contains("first start"))
        var host = try #require(try RestoredHost(directory))
        var vote = host.vote
        vote.force(at: startOf2027 + 2_000_000_000)
        try host.store(vote)
        let files = ["", "-wal"].map { (directory.provisionalLog + $0, scratch("provisional" + $0)) }
        for (file, copy) in files { try FileOperations.copy(file, to: copy) }
        for _ in 1...2 {
            // As after a crash before the log was created.
            for name in FileOperations.names(in: directory.member) where name.hasPrefix("log.db") {
                try FileOperations.remove(directory.member + "/" + name)
            }
            for (file, copy) in files where !FileOperations.exists(file) { try FileOperations.copy(copy, to: file) }
            try host.finish()
            let status = try DirectoryStatus(scratch("a"))
            #expect(status.revisions.skipped == 3..<Int64(reading + 100_000) && status.revisions.compacted == 0)
            #expect(status.identity.cluster.value == vote.result?.cluster && status.members.count == 3)
            #expect(try !directory.awaitsAgreement && Check.run(scratch("a")).findings == [])
        }
    }
}
