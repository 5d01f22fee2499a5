import Codec
import Members
import Raft
import RaftLog
import Repair
import StorageFiles
import TestSupport
import Testing

@Suite("Forcing a new cluster")
struct RemoveOtherMembersTests {
    private let directory: TemporaryDirectory
    private let path: String
    private let localID = MemberID(0xa)

    init() throws {
        directory = try TemporaryDirectory()
        path = directory.file("log.db")
    }

    private func member(_ id: UInt64, isLearner: Bool = false) -> Member {
        Member(id: MemberID(id), peerURLs: ["http://h\(id):2380"], isLearner: isLearner)
    }

    /// A log with these changes, of which the last `uncommitted` are not known to be committed.
    private func log(_ changes: [MembershipChange], uncommitted: Int = 0) throws -> LogStore {
        try LogStore.join(path, identity: Identity(member: localID, cluster: ClusterID(0xc), origin: "test"))
        let store = try LogStore(path)
        let entries = changes.enumerated().map {
            LogEntry(index: Index(UInt64($0 + 1)), term: 3, payload: MembershipCodec.encode($1, time: 0, request: 0))
        }
        try store.write(
            HardState(term: 7, vote: MemberID(0xb), commit: Index(UInt64(changes.count - uncommitted))), entries)
        return store
    }

    private func changes(in store: LogStore, after index: Index) throws -> [MembershipChange] {
        try store.entries(after: index, limit: 100).compactMap { MembershipCodec.decode($0.payload) }
    }

    @Test("All other members are removed, even uncommitted ones, and the whole log is committed in a new term")
    func otherMembersAreRemovedInNewCommittedTerm() throws {
        let store = try log(
            [.add(member(0xa)), .add(member(0xb)), .add(member(0xc)), .remove(MemberID(0xb)), .add(member(0xd))],
            uncommitted: 2)
        #expect(try store.removeOtherMembers(members: [], applied: 0, peerURLs: []))
        #expect(try changes(in: store, after: 5) == [.remove(MemberID(0xc)), .remove(MemberID(0xd))])
        #expect(store.hardState == HardState(term: 8, vote: localID, commit: 7))
        #expect(try store.entries(after: 5, limit: 2).allSatisfy { $0.term == 8 })
        // No member is left to remove, but the timeline must change.
        #expect(try !store.removeOtherMembers(members: [], applied: 0, peerURLs: []))
        #expect(try changes(in: store, after: 7) == [.update(localID, peerURLs: member(0xa).peerURLs)])
    }

    @Test("Applied members count, and void entries do not")
    func appliedMembersCountAndVoidEntriesDoNot() throws {
        let applied = [member(0xa), member(0xb)]
        let store = try log([.add(member(0xa)), .add(member(0xb))])
        let void = MembershipCodec.voided(MembershipCodec.encode(.add(member(0xe)), time: 0, request: 0))
        try store.write(nil, [LogEntry(index: 3, term: 3, payload: void)])
        #expect(try store.removeOtherMembers(members: applied, applied: 2, peerURLs: []))
        #expect(try changes(in: store, after: 3) == [.remove(MemberID(0xb))])
    }

    @Test("A learner is promoted first, and a member missing from its own log is added")
    func learnerIsPromotedAndUnknownMemberIsAdded() throws {
        let store = try log([.add(member(0xb)), .add(member(0xa, isLearner: true))])
        #expect(try store.removeOtherMembers(members: [], applied: 0, peerURLs: []))
        #expect(try changes(in: store, after: 2) == [.add(member(0xa)), .remove(MemberID(0xb))])
        try store.close()
        try FileOperations.remove(path)
        let empty = try log([])
        #expect(try empty.removeOtherMembers(members: [], applied: 0, peerURLs: ["http://own:2380"]))
        #expect(try changes(in: empty, after: 0) == [.add(Member(id: localID, peerURLs: ["http://own:2380"]))])
    }

    @Test("A removed member cannot force a new cluster")
    func removedMemberCannotForceNewCluster() throws {
        let store = try log([.add(member(0xa)), .add(member(0xb)), .remove(localID)])
        let error = try #require(throws: StorageError.self) {
            try store.removeOtherMembers(members: [], applied: 0, peerURLs: [])
        }
        #expect(error.description.contains("was removed"))
        #expect(store.tail.position.index == 3)
    }
}
