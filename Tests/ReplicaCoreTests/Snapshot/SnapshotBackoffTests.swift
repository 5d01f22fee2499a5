import Raft
import Testing

@testable import ReplicaCore

@Suite("Snapshot backoff")
struct SnapshotBackoffTests {
    @Test("The first retry is immediate, then the delay grows exponentially for each member separately")
    func backoffGrowsExponentiallyPerMember() {
        var backoff = SnapshotBackoff()
        #expect((1...12).map { _ in backoff.recordRejection(by: MemberID(1)) } == [0, 1, 2, 4, 8, 16, 32, 60, 60, 60, 60, 60])
        #expect(backoff.recordRejection(by: MemberID(2)) == 0)
        backoff.reset(MemberID(1))
        #expect(backoff.recordRejection(by: MemberID(1)) == 0)
        #expect(backoff.recordRejection(by: MemberID(2)) == 1)
    }
}
