import Primitives
import Testing

@Suite("Exponential backoff")
struct BackoffTests {
    private func seconds(of count: Int, from backoff: inout Backoff) -> [Int64] {
        (0..<count).map { _ in backoff.recordFailure().components.seconds }
    }

    @Test func delayDoublesUpToTheMaximum() {
        var backoff = Backoff(from: .seconds(1), to: .seconds(30))
        let delays = seconds(of: 7, from: &backoff)
        #expect(delays == [1, 2, 4, 8, 16, 30, 30])
        #expect(backoff.isFailing)
    }

    @Test func firstRetryIsImmediateAgainAfterAReset() {
        var backoff = Backoff(from: .seconds(1), to: .seconds(60), retriesAtOnce: true)
        for _ in 0..<2 {
            #expect(!backoff.isFailing)
            let delays = seconds(of: 9, from: &backoff)
            #expect(delays == [0, 1, 2, 4, 8, 16, 32, 60, 60])
            backoff.reset()
        }
    }

    @Test func jumpSkipsTheShortDelays() {
        var backoff = Backoff(from: .seconds(1), to: .seconds(60), retriesAtOnce: true)
        backoff.jumpToMaxDelay()
        let delays = seconds(of: 2, from: &backoff)
        #expect(delays == [60, 60])
    }
}
