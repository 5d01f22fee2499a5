import Testing

@testable import ReplicaCore

@Suite("Cluster clock")
struct ClusterClockTests {
    private let host = FakeHost()
    private let second: Int64 = 1_000_000_000

    @Test("A follower's clock follows the leader's in both directions, and a delayed message does not set it back")
    func followerClockTracksLeaderAndIgnoresDelayedMessages() {
        let clock = ClusterClock(host, notBefore: 0)
        let start = clock.now
        for difference: Int64 in [3600, -3600] {
            let leaderTime = start + difference * second
            clock.synchronize(leaderTime, from: UInt64(bitPattern: difference))
            #expect(clock.now == leaderTime)
            // A message that was delayed by five seconds.
            clock.synchronize(leaderTime - 5 * second, from: UInt64(bitPattern: difference))
            #expect(clock.now == leaderTime)
        }
        let before = clock.now
        for invalid in [Int64.min, -1, 0, .max] { clock.synchronize(invalid, from: 3) }
        #expect(clock.now == before)
    }

    @Test("The clock starts no earlier than the newest entry, and advances from there")
    func clockStartsNoEarlierThanNewestEntry() {
        #expect(ClusterClock(host, notBefore: 0).now == host.systemTime)
        let ahead = host.systemTime + 3600 * second
        let clock = ClusterClock(host, notBefore: ahead)
        #expect(clock.now == ahead)
        host.monotonic += second
        #expect(clock.now == ahead + second)
    }

    @Test func clockIgnoresEntryTimeThatWouldOverflowIt() { #expect(ClusterClock(host, notBefore: .max).now < .max / 2) }
}
