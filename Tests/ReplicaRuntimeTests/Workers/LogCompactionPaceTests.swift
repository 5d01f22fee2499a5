import Codec
import Testing

@testable import Workers

@Suite("The pace of log compaction")
struct LogCompactionPaceTests {
    @Test func stepUnderLoadFreesTwiceWhatWasAppended() {
        var pace = LogCompactionPace()
        pace.recordAppend(bytes: 100_000, allowance: 100_000)
        #expect(
            [199_999, 200_000].map { pace.endsStep(freedBytes: $0, nanoseconds: 0, isLogIdle: false) } == [false, true])
        #expect(
            [0, 5_000_000].map { pace.endsStep(freedBytes: 500_000, nanoseconds: $0, isLogIdle: true) } == [
                false, true,
            ])
    }

    @Test func compactionThatIsBehindKeepsUpWithAppendsUntilItEnds() {
        var pace = LogCompactionPace()
        pace.recordAppend(bytes: 1000, allowance: 1000)
        for isLast in [false, true] {
            pace.recordAppend(bytes: 30, allowance: 1000)
            #expect(pace.delay(at: MonotonicTime(100)) == 0 && pace.debt == 30)
            #expect(!pace.endsStep(freedBytes: 29, nanoseconds: .max, isLogIdle: false))
            pace.recordStep(next: MonotonicTime(500), isLast: isLast)
        }
        pace.recordAppend(bytes: 30, allowance: 1000)
        #expect(pace.delay(at: MonotonicTime(100)) == 400 && pace.debt == 0)
    }
}
