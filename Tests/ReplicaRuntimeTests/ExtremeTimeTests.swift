import ReplicaRuntime
import Testing

@Suite("Extreme timestamps in the log")
struct ExtremeTimeTests {
    @Test func clockIgnoresEntryTimeThatWouldOverflowIt() { #expect(WallClock(notBefore: .max).now < .max / 2) }
}
