import MVCC
import Testing

@testable import ReplicaCore

@Suite("v3 reads whose client has left")
struct AbandonedReadTests {
    private let host = FakeHost()
    private let replica: Replica

    init() { replica = host.makeReplica(voters: 3) }

    @Test func withdrawnReadIsCancelledOnTheApplyThread() {
        let tokens = (0..<2).map { _ in
            replica.reads.read(ReadCursor(.range(RangeRequest(KeyRange([1], .open)))), isSerializable: true) { _ in }
        }
        replica.withdraw(tokens[1])
        #expect(host.v3Handles.map(\.isCancelled) == [false, true])
    }
}
