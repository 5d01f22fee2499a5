import Codec
import Members
import Raft
import TestSupport
import Testing

@Suite("Applying membership changes")
struct MembershipTests {
    private let directory: TemporaryDirectory
    private let fixture: StateFixture

    private static let one = Member(id: MemberID(1), name: "one", peerURLs: ["http://a:1", "http://a:2"])
    private static let two = Member(id: MemberID(2), name: "two", peerURLs: ["http://b:1"])

    init() throws {
        directory = try TemporaryDirectory()
        fixture = try StateFixture(directory.file("tree.db"))
        for member in [Self.one, Self.two] { _ = try apply(.add(member)) }
    }

    private func apply(_ change: MembershipChange, isVoid: Bool = false) throws -> AppliedOutcome {
        let payload = MembershipCodec.encode(change, time: 1, request: 1)
        return try fixture.stateMachine.apply(
            LogEntry(
                index: fixture.stateMachine.applied.index.next, term: 1,
                payload: isVoid ? MembershipCodec.voided(payload) : payload))
    }

    /// Applies the change and returns why it was rejected; nil if it took effect.
    private func rejection(_ change: MembershipChange, isVoid: Bool = false) throws -> MembershipError? {
        let before = (fixture.stateMachine.members, fixture.stateMachine.tree.index)
        switch try apply(change, isVoid: isVoid) {
        case .membership(let applied):
            #expect(applied == change)
            #expect(fixture.stateMachine.tree.index == before.1 + 1)
            return nil
        case .membershipRejected(let rejected, let reason):
            #expect(rejected == change)
            #expect(
                fixture.stateMachine.members == before.0 && fixture.stateMachine.tree.index == before.1,
                "a rejected change has no effect")
            return reason
        default:
            Issue.record("unexpected outcome")
            return nil
        }
    }

    @Test("Adding requires a new id and new URLs; a removed member's URL can be reused, but not its id")
    func addRequiresNewIDAndURLs() throws {
        let three = MemberID(3)
        #expect(try rejection(.add(Member(id: Self.two.id, peerURLs: ["http://c:1"]))) == .idExists(Self.two.id))
        #expect(
            try rejection(.add(Member(id: three, peerURLs: ["http://c:1", "http://a:2"])))
                == .peerURLExists("http://a:2"))
        #expect(try rejection(.remove(Self.two.id)) == nil)
        #expect(try rejection(.add(Member(id: Self.two.id, peerURLs: ["http://c:1"]))) == .idWasRemoved(Self.two.id))
        #expect(try rejection(.add(Member(id: three, peerURLs: ["http://b:1"]))) == nil)
        #expect(fixture.stateMachine.members.map(\.id) == [MemberID(1), MemberID(2), three])
    }

    @Test("Only the leader rejects an equivalent URL, and the response gives the reason")
    func equivalentURLIsRejectedOnlyByLeader() throws {
        let local = Member(id: MemberID(3), peerURLs: ["http://[::1]:1"])
        #expect(try rejection(.add(local)) == nil)
        let add = MembershipChange.add(Member(id: MemberID(4), peerURLs: ["http://[0::1]:01"]))
        let update = MembershipChange.update(Self.one.id, peerURLs: ["http://A.:1", "http://B:1"])
        #expect(
            MembershipRules.canonicalURLConflict(add, in: fixture.stateMachine.members)
                == .peerURLExists("http://[0::1]:01"))
        #expect(
            MembershipRules.canonicalURLConflict(update, in: fixture.stateMachine.members)
                == .peerURLExists("http://B:1"))
        let own = MembershipChange.update(local.id, peerURLs: ["http://[0::1]:1"])
        #expect(
            MembershipRules.canonicalURLConflict(own, in: fixture.stateMachine.members) == nil,
            "a member may rewrite its own URL"
        )
        #expect(try rejection(add, isVoid: true) == .peerURLExists("http://[0::1]:01"))
        #expect(try rejection(update, isVoid: true) == .peerURLExists("http://B:1"))
        #expect(try rejection(add) == nil)
    }

    @Test("Removing and updating require an existing id, keep the last voter, and reject another member's URL")
    func removeAndUpdateRequireExistingMember() throws {
        #expect(try rejection(.remove(MemberID(9))) == .unknownID(MemberID(9)))
        #expect(try rejection(.update(MemberID(9), peerURLs: ["http://x:1"])) == .unknownID(MemberID(9)))
        #expect(try rejection(.publish(MemberID(9), name: "x", clientURLs: [])) == .unknownID(MemberID(9)))
        #expect(try rejection(.update(Self.one.id, peerURLs: ["http://b:1"])) == .peerURLExists("http://b:1"))
        #expect(
            try rejection(.update(Self.one.id, peerURLs: ["http://a:2", "http://a:3"])) == nil,
            "a member may keep its own URL")
        #expect(try rejection(.remove(Self.two.id)) == nil)
        #expect(try rejection(.remove(Self.two.id)) == .idWasRemoved(Self.two.id))
        #expect(try rejection(.update(Self.two.id, peerURLs: ["http://y:1"])) == .idWasRemoved(Self.two.id))
        #expect(try rejection(.remove(Self.one.id)) == .lastVoter)
    }

    @Test("Only the leader limits the learners; adding one as a voter promotes it and keeps its published attributes")
    func learnerIsPromotedWithPublishedAttributes() throws {
        let three = MemberID(3)
        #expect(try rejection(.add(Member(id: three, peerURLs: ["http://c:1"], isLearner: true))) == nil)
        let another = MembershipChange.add(Member(id: MemberID(4), peerURLs: ["http://d:1"], isLearner: true))
        let members = fixture.stateMachine.members
        #expect(MembershipRules.rejection(of: another, in: members) == nil)
        #expect([1, 2].map { MembershipRules.exceedsLearners(another, in: members, max: $0) } == [true, false])
        try fixture.flush()
        #expect(
            try fixture.reader.configuration() == Configuration(voters: [Self.one.id, Self.two.id], learners: [three]))
        #expect(try rejection(.publish(three, name: "three", clientURLs: ["http://c:2"])) == nil)
        #expect(try rejection(.add(Member(id: three, peerURLs: []))) == nil)
        #expect(
            fixture.stateMachine.members.last
                == Member(id: three, name: "three", peerURLs: ["http://c:1"], clientURLs: ["http://c:2"]))
        try fixture.flush()
        #expect(try fixture.reader.configuration() == Configuration(voters: [Self.one.id, Self.two.id, three]))
        #expect(try rejection(.add(Member(id: three, peerURLs: []))) == .idExists(three))
    }

    @Test("A change that the leader voided has no effect, regardless of the membership")
    func voidedChangeHasNoEffect() throws {
        #expect(try rejection(.remove(Self.two.id), isVoid: true) == .notNow)
        #expect(try rejection(.remove(MemberID(9)), isVoid: true) == .unknownID(MemberID(9)))
        #expect(
            MembershipCodec.encode(.remove(Self.two.id), time: 1, request: 1).configurationChange
                == .remove(Self.two.id))
        #expect(
            MembershipCodec.voided(MembershipCodec.encode(.remove(Self.two.id), time: 1, request: 1))
                .configurationChange == nil)
    }
}
