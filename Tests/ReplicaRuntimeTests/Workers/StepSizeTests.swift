import Testing

@testable import Workers

@Suite("The size of a maintenance step")
struct StepSizeTests {
    @Test(arguments: [(1000, 2000), (1_000_000, 31), (1_000_000_000, 16)] as [(Int64, Int)])
    func settlesWhereStepIsShort(nanosecondsEach: Int64, expected: Int) {
        var step = StepSize(16...2000)
        for _ in 0..<20 { step.record(nanoseconds: Int64(step.count) * nanosecondsEach) }
        #expect(step.count == expected)
    }
}
