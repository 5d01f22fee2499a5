import Codec
import HTTPTransport
import MVCC
import NIOEmbedded
import ReplicaCore
import Testing

@testable import APICommon
@testable import V3API

@Suite("The memory of watch events")
struct EventMemoryTests {
    private let loop = EmbeddedEventLoop()

    @Test func watchesShareAnEncodingOnlyIfTheirEventsAreTheSame() {
        let encodings = EventEncodings()
        func encode(_ keys: UInt8..., from start: UInt8, to end: UInt8) -> EventEncodings.Encoding {
            let events = keys.map { SharedMVCCEvent(MVCCEvent(KeyValue(key: [$0], modified: 7))) }
            return encodings.encoding(
                of: events[...], for: MVCCWatch(id: 0, range: KeyRange([start], .before([end]))), as: nil)
        }
        #expect(encode(5, from: 1, to: 6) === encode(5, from: 5, to: 9))
        #expect(encode(5, 2, from: 1, to: 6) === encode(5, 2, from: 1, to: 6))
        #expect(encode(5, 2, from: 1, to: 6).bytes != encode(5, 8, from: 5, to: 9).bytes)
    }

    @Test(arguments: [false, true])
    func streamThatWaitsForMemoryDeliversOrEnds(isFreed: Bool) {
        let budget = MemoryBudget(maxBytes: 1 << 20)
        let other = Caller(chargedTo: budget, on: loop)
        let caller = Caller(chargedTo: budget, on: loop)
        let stream = CollectingResponseStream()
        let admission = EventAdmission(caller, stream, loop: loop)
        let handler = HealthWatchCall(stream)
        #expect(
            other.reserve(.response, 2 << 20) && !admission.admits(2 << 20, orResumes: handler) && !admission.isOpen)
        if isFreed { other.account?.close() }
        loop.advanceTime(by: .minutes(1))
        #expect(
            isFreed
                ? stream.end == nil && admission.admits(2 << 20, orResumes: handler) : stream.end == .some(.timedOut))
    }
}
