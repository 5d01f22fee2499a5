import Testing

@testable import Recovery

@Suite struct RevisionClockTests {
    private func revision(secondsAfter2026 seconds: Int64) -> UInt64? {
        RevisionClock.revision(at: (1_767_225_600 + seconds) * 1_000_000_000)
    }

    @Test func clockCountsFiftyThousandRevisionsASecond() {
        #expect(revision(secondsAfter2026: 0) == 0)
        #expect(revision(secondsAfter2026: 86_400) == 4_320_000_000)
        #expect(revision(secondsAfter2026: 1_800_000_000) == 90_000_000_000_000)
    }

    @Test func clockThatMustBeWrongIsIgnored() {
        #expect(revision(secondsAfter2026: -1) == nil && revision(secondsAfter2026: 1_800_000_001) == nil)
        #expect(RevisionClock.revision(at: .min) == nil && RevisionClock.revision(at: .max) == nil)
    }
}
