import MVCC
import Testing

@testable import ReplicaRuntime

@Suite("A cancellable read")
struct CancellableReadTests {
    @Test func cancellingFreesTheCursor() {
        weak var cursor: ReadCursor?
        let read = CancellableRead(.read(ReadCursor(.range(RangeRequest(KeyRange([1], .open)))), number: 1))
        if case .read(let queued, _) = read.request { cursor = queued }
        #expect(cursor != nil)
        read.cancel()
        #expect(read.request == nil && cursor == nil)
    }

    @Test func onlyAShortSingleKeyIsReadWithoutCancellation() {
        let ranges = [KeyRange([1]), KeyRange([1], .open), KeyRange(Array(repeating: 1, count: 2000))]
        #expect(ranges.map { V3Reads.isPointRead(.range(RangeRequest($0))) } == [true, false, false])
    }
}
