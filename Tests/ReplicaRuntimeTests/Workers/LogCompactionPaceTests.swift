import Testing

@testable import ReplicaRuntime

@Suite("The pace of log compaction")
struct LogCompactionPaceTests {
    @Test func slowStepIsFollowedByALongerPause() {
        var pace = LogCompactionPace()
        #expect(pace.delay(at: 0) == 0)
        pace.recordStep(from: 0, to: 100, isLast: false)
        pace.recordAppend(bytes: 1000, allowance: 1000)
        #expect(pace.delay(at: 100) == 400 && pace.delay(at: 500) == 0 && pace.debt == 0)
    }

    @Test func compactionThatIsBehindKeepsUpWithAppendsUntilItEnds() {
        var pace = LogCompactionPace()
        pace.recordAppend(bytes: 1000, allowance: 1000)
        for isLast in [false, true] {
            pace.recordAppend(bytes: 30, allowance: 1000)
            #expect(pace.delay(at: 100) == 0 && pace.debt == 30)
            pace.recordStep(from: 0, to: 100, isLast: isLast)
        }
        pace.recordAppend(bytes: 30, allowance: 1000)
        #expect(pace.delay(at: 100) == 400 && pace.debt == 0)
    }
}
