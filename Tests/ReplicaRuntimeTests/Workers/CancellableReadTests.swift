import MVCC
import Testing

@testable import ReplicaRuntime

@Suite("A cancellable read")
struct CancellableReadTests {
    @Test func cancellingFreesTheRequestAndReachesACopyThatIsRunning() throws {
        let read = CancellableRead(.range(RangeRequest(KeyRange([1], .open))), number: 1)
        guard case .read(let running) = try #require(read.request) else { return #expect(Bool(false)) }
        read.cancel()
        #expect(read.request == nil && running.cancellation?.isCancelled == true)
    }

    @Test func onlyAShortSingleKeyIsReadWithoutCancellation() {
        let ranges = [KeyRange([1]), KeyRange([1], .open), KeyRange(Array(repeating: 1, count: 2000))]
        #expect(ranges.map { V3Reads.isPointRead(.range(RangeRequest($0))) } == [true, false, false])
    }
}
