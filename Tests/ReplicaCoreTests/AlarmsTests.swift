import Codec
import Members
import Raft
import Testing

@testable import ReplicaCore

@Suite("Alarm changes")
struct AlarmsTests {
    @Test("A change that the leader has voided is not reported as done")
    func voidedChangeFails() {
        let host = FakeHost()
        let replica = host.makeReplica(voters: 3)
        let results = Shared<[Unavailable?]>([])
        let request = replica.proposals.newRequest() + 1
        replica.alarms.set(MemberAlarm(member: 1, kind: .corrupt), isRaised: true) { reason in
            results.change { $0.append(reason) }
        }
        let change = MembershipChange.alarm(MemberID(1), .corrupt, isRaised: true)
        replica.work.perform { replica.proposals.complete(request, .membershipRejected(change, .notNow)) }
        #expect(results.value == [.overloaded])
    }
}
