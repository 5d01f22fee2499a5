import NIOEmbedded
import Testing

@testable import ClientAPI

@Suite("The limit on JSON calls")
struct CallLimiterTests {
    @Test func waitingCallsStartInOrderUnlessCancelled() {
        let loop = EmbeddedEventLoop()
        let limiter = CallLimiter(limit: 2, loop: loop)
        let callers = (0..<5).map { _ in V3Caller(address: [], commonName: [], token: [], requiresLeader: false) }
        var started: [Int] = []
        let admitted = callers.indices.map { number in limiter.admit(callers[number]) { started.append(number) } }
        #expect(admitted == [true, true, false, false, false] && started == [0, 1])
        callers[2].cancel()
        callers[0].slot = nil
        loop.run()
        #expect(started == [0, 1, 3])
        callers[1].cancel()
        loop.run()
        #expect(started == [0, 1, 3, 4])
    }
}
