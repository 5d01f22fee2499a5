import Auth
import Codec
import MVCC
import Raft
import Testing

@testable import ReplicaCore
@testable import Replication

@Suite("Denials of forwarded writes")
struct ForwardedWritesTests {
    private let host = FakeHost()
    private let replica: Replica
    private let own = MemberID(1), peer = MemberID(2)

    init() {
        replica = host.makeReplica(voters: 2)
        replica.start {}
        receive(.heartbeat(round: 1, commit: 0), term: 1)
    }

    private func receive(_ body: Message.Body, term: Term) {
        replica.peers.receive([.raft(Message(from: peer, to: own, term: term, body: body), payloads: [])])
        while !host.persisted.isEmpty {
            replica.receive([.persisted(host.persisted.removeFirst().ticket, requests: 1, bytes: 0)])
        }
    }

    /// Forwards an anonymous v2 write as the batch and request `number`. Returns all requests that have been denied so
    /// far.
    private func forward(_ number: UInt64) -> [UInt64] {
        var payload = EntryPayload(kind: .keys, request: number)
        payload.client = Requester(user: nil, address: Array("a:1".utf8)).client
        replica.peers.receive([.forward(from: peer, to: own, term: 2, number: number, payloads: [payload])])
        return host.sent.compactMap { if case .denied(_, _, _, let request) = $0 { request } else { nil } }
    }

    @Test func leaderDeniesOnlyTheCopyThatRaftAccepts() {
        receive(.timeoutNow, term: 1)
        receive(.voteReply(granted: true), term: 2)
        replica.accounts.update(AuthStores(v3: V3AuthStore(isEnabled: true, revision: 1, users: [], roles: [])))
        #expect(forward(1) == [1])
        #expect(forward(1) == [1], "a duplicate")
        #expect(forward(3) == [1], "after a gap")
        #expect(forward(2) == [1, 2])
        #expect(forward(3) == [1, 2, 3])
    }

    @Test func followerIgnoresADenialOfAnEarlierTerm() throws {
        receive(.heartbeat(round: 1, commit: 0), term: 2)
        var isDenied = false
        let token = replica.writes.propose(MVCCCommand.compact(revision: 1), client: []) {
            if case .denied = $0 { isDenied = true }
        }
        guard case .proposal(let request) = token else { throw Unavailable.stopped }
        replica.peers.receive([.denied(from: peer, to: own, term: 1, request: request)])
        #expect(!isDenied)
        replica.peers.receive([.denied(from: peer, to: own, term: 2, request: request)])
        #expect(isDenied)
    }
}
