import Raft
import Testing

@testable import ReplicaCore

@Suite("Admitting an incoming snapshot")
struct SnapshotAdmissionTests {
    @Test func snapshotThatDoesNotFitIsRejectedBeforeItsFirstByte() {
        let host = FakeHost()
        let replica = host.makeReplica(voters: 3)
        let position = LogPosition(index: 1000, term: 1)
        host.maxSnapshotBytes = 5 << 20
        let rejection = replica.snapshots.admit(position, bytes: 6 << 20, from: MemberID(2))
        #expect(rejection == "the receiver has no space left on the device for 6 MiB; free some there")
        #expect("\(host.logEvents)".contains("it needs 6 MiB"))
        #expect(replica.snapshots.admit(position, bytes: 5 << 20, from: MemberID(2)) == nil)
    }
}
