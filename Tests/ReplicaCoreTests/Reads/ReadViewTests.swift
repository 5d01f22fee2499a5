import Codec
import Members
import Raft
import Testing

@testable import ReplicaCore
@testable import Replication

@Suite("The view that v3 reads take")
struct ReadViewTests {
    private let host = FakeHost()
    private let replica: Replica

    /// Member 1 leads member 2 in term 2, and has applied its opening entry.
    init() {
        replica = host.makeReplica(voters: 2)
        replica.start {}
        receive(.heartbeat(round: 1, commit: 0), term: 1)
        receive(.timeoutNow, term: 1)
        receive(.voteReply(granted: true), term: 2)
        receive(.appendAccepted(matched: 1), term: 2)
        apply(upTo: 1)
    }

    private func step(_ event: ReplicaEvent) {
        replica.work.perform { replica.node.step(event) }
        while !host.persisted.isEmpty {
            replica.receive([.persisted(host.persisted.removeFirst().ticket, requests: 1, bytes: 0)])
        }
    }

    private func receive(_ body: Message.Body, term: Term) {
        step(.received(.raft(Message(from: MemberID(2), to: MemberID(1), term: term, body: body), payloads: [])))
    }

    private func apply(upTo index: Index, members: [Member]? = nil) {
        let batch = AppliedBatch(
            upTo: LogPosition(index: index, term: 2), newestTime: 0, keysIndex: 4, nanoseconds: 0, results: [],
            earliestExpiration: nil, revisions: (1, 0), members: members, authStores: nil)
        replica.receive([.applied(batch)])
    }

    @Test func lastMemberNeedsReadIndexUntilItHasAppliedWhatTheRemovedOneMayHaveAcknowledged() throws {
        step(.proposed([MembershipCodec.encode(.remove(MemberID(2)), time: 1, request: 7)]))
        step(.proposed([Cluster.set(8)]))
        try #require(replica.node.committed == 3)
        var members = replica.node.machine.members
        members[1].isRemoved = true
        apply(upTo: 2, members: members)
        #expect(!replica.reads.view.isLinearizable)
        apply(upTo: 3)
        #expect(replica.reads.view.isLinearizable)
    }

    private func changesStamp(_ body: () -> Void) -> Bool {
        let before = replica.stamp
        body()
        return replica.stamp != before
    }

    @Test func writeChangesTheStampOnlyOnceItIsApplied() {
        #expect(!changesStamp { step(.proposed([Cluster.set(8)])) })
        #expect(!changesStamp { receive(.appendAccepted(matched: 2), term: 2) })
        #expect(replica.node.committed == 2)
        #expect(changesStamp { apply(upTo: 2) })
    }

    @Test func whatDecidesARequestChangesTheStampAtOnce() {
        #expect(changesStamp { step(.proposed([MembershipCodec.encode(.remove(MemberID(2)), time: 1, request: 7)])) })
        #expect(changesStamp { host.storeBytes.inUse += 1 })
        #expect(changesStamp { replica.disk.space = .full })
        #expect(changesStamp { replica.disk.findings.isLagging = true })
        #expect(changesStamp { replica.disk.isQuarantined = true })
        #expect(changesStamp { replica.disk.isOutOfService = true })
        #expect(changesStamp { replica.disk.mayBeBehindItself = true })
        #expect(changesStamp { replica.disk.update(.log, .diskFull) })
        #expect(changesStamp { replica.disk.enter(.stopping) })
    }

    @Test func appendedMemberChangesTheStamp() {
        let member = Member(id: MemberID(3), peerURLs: ["http://c:2380"])
        #expect(changesStamp { step(.proposed([MembershipCodec.encode(.add(member), time: 1, request: 7)])) })
    }

    @Test func newLeaderChangesTheStamp() {
        #expect(changesStamp { receive(.heartbeat(round: 1, commit: 0), term: 3) })
        #expect(replica.statistics.leader == 2)
    }
}
