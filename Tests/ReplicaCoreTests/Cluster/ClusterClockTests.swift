import Codec
import Raft
import Testing

@testable import ReplicaCore

@Suite("Cluster clock")
struct ClusterClockTests {
    private let host = FakeHost()
    private let second: Int64 = 1_000_000_000
    private let voters = [MemberID(1), MemberID(2), MemberID(3)]

    @Test func followerClockTracksLeaderAndIgnoresDelayedAndInvalidReadings() {
        let clock = ClusterClock(host, lastTime: 0, ttlClockOffset: 0)
        for (difference, leader) in zip([Int64(3600), -3600], voters) {
            let expected = host.systemTime + difference * second
            for time in [expected, expected - 5 * second, .min, -1, 0, .max] {
                clock.handle(
                    ClockReading(.leader, term: Term(leader.value), systemTime: time, ttlTime: time, time: time &- 7),
                    from: leader)
                #expect(clock.ttlNow == expected && clock.now == expected - 7)
            }
        }
    }

    @Test func readingOfAnEarlierLeaderIsIgnored() {
        let clock = ClusterClock(host, lastTime: 0, ttlClockOffset: 0)
        let time = host.systemTime
        clock.handle(
            ClockReading(.follower, term: 2, systemTime: time, ttlTime: time - second, time: time), from: voters[1])
        clock.handle(ClockReading(.leader, term: 1, systemTime: time, ttlTime: time, time: time), from: voters[2])
        #expect(clock.ttlNow == time - second)
    }

    @Test func onlyTheTTLClockStartsNoEarlierThanTheLastEntry() {
        let ahead = host.systemTime + 3600 * second
        let clock = ClusterClock(host, lastTime: ahead, ttlClockOffset: 5)
        host.monotonic += second
        #expect(clock.ttlNow == ahead + second + 5 && clock.now == host.systemTime)
    }

    @Test func timeOfDayFollowsTheMajorityAndTheTTLClockDoesNot() {
        let clock = ClusterClock(host, lastTime: 0, ttlClockOffset: 0)
        let own = host.systemTime
        let other = host.systemTime - 3600 * second
        clock.lead(in: 1)
        clock.correct(voters: voters)
        // Both readings took a minute to arrive.
        let reading = ClockReading(
            .follower, term: 1, systemTime: other - 60 * second, ttlTime: own - 60 * second, time: own - 60 * second)
        for (peer, expected) in [(voters[1], own), (voters[2], other)] {
            clock.handle(reading, from: peer)
            clock.correct(voters: voters)
            #expect(clock.now == expected && clock.ttlNow == own)
        }
        #expect(clock.systemOffset == 3600 * second && clock.systemOffset(of: voters[1]) == 0)
    }

    @Test(arguments: [Int64.min, .max])
    func storedValuesDoNotOverflowTheClocks(value: Int64) {
        #expect(ClusterClock(host, lastTime: value, ttlClockOffset: value).now == host.systemTime)
    }
}
