import Codec
import MVCC
import Raft
import Testing

@testable import ReplicaCore

@Suite("Results belong to the process that proposed their entry")
struct ProposerTests {
    @Test(
        "An entry with the same request number, of another member or of an earlier run, completes no request",
        arguments: [Proposer(member: MemberID(0x1_0001), run: 1000), Proposer(member: MemberID(1), run: 999)])
    func entryOfAnotherProposerCompletesNothing(other: Proposer) throws {
        let host = FakeHost()
        let replica = host.makeReplica(voters: 3, entries: 2)
        let revisions = Shared<[Int64]>([])
        let token = replica.writes.propose(MVCCCommand.compact(revision: 1), client: []) { result in
            if case .done(_, let revision) = result { revisions.change { $0.append(revision) } }
        }
        guard case .proposal(let request) = token else { throw Unavailable.stopped }
        let results = zip([other, Proposer(member: MemberID(1), run: host.run)], Int64(7)...).map {
            proposer, revision in
            AppliedRequest(
                EntryPayload(kind: .mvcc, request: request, proposer: proposer), operation: nil,
                outcome: .mvcc(.success(.compacted), events: [], revision: revision))
        }
        let batch = AppliedBatch(
            upTo: LogPosition(index: 2, term: 1), newestTime: 0, keysIndex: 4, nanoseconds: 0, results: results,
            earliestExpiration: nil, revisions: (8, 0), members: nil, authStores: nil)
        replica.work.perform { replica.proposals.handleApplied(batch) }
        #expect(revisions.value == [8])
        #expect(batch.requests(of: replica.context.proposer) == [request])
    }

    @Test func rejectionUnderAnAlarmKeepsItsProposer() {
        var payload = MVCCCodec.encode(.grant(lease: 1, seconds: 5), time: 1, client: [], request: 2)
        payload.proposer = Proposer(member: MemberID(3), run: 4)
        let rejection = AlarmRejection.entry(for: payload, under: [.noSpace])
        #expect(rejection != payload && rejection.proposer == payload.proposer)
    }
}
