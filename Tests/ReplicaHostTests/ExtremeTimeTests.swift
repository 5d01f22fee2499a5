import ReplicaHost
import Testing

@Suite("Extreme times in the log")
struct ExtremeTimeTests {
    @Test func clockIgnoresEntryTimeThatWouldOverflowIt() { #expect(WallClock(notBefore: .max).now < .max / 2) }
}
