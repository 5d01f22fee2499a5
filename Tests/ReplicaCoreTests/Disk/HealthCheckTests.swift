import Codec
import Raft
import Testing

@testable import ReplicaCore

@Suite("Finding a sick member")
struct HealthCheckTests {
    private let blocked = DiskSample(isBlocked: true)

    /// Returns the findings of member 1 of three after this many ticks. Member 2 leads.
    private func findings(
        _ observed: HealthCheck.Observation, ticks: Int, interval: Int64 = 250, peers: [UInt64] = [2, 3],
        isOut: Bool = false,
        report change: (inout HealthReport) -> Void = { _ in }
    ) -> HealthCheck.Findings {
        var check = HealthCheck(FakeHost.configuration())
        var observed = observed
        var report = HealthReport()
        if peers.contains(2) { observed.leader = MemberID(2) }
        for _ in 0..<ticks {
            change(&report)
            for peer in peers { check.receive(report, from: MemberID(peer)) }
            check.observe(observed, after: interval)
        }
        return check.findings(in: Configuration(voters: [1, 2, 3].map { MemberID($0) }), isOutOfService: isOut)
    }

    @Test func peerThatNeverReportedIsUnheardOnlyAfterTwoElectionTimeouts() {
        var check = HealthCheck(FakeHost.configuration())
        for tick in 1...9 {
            check.observe(.init(), after: 250)
            #expect(check.report(for: MemberID(2), isServing: true, canWriteLog: true).hearsReceiver == (tick < 9))
        }
    }

    @Test func logIsSlowAfterTwoElectionTimeouts() {
        #expect(findings(.init(log: blocked, state: blocked), ticks: 7) == .init())
        #expect(findings(.init(log: blocked, state: blocked), ticks: 8) == .init(isLogSlow: true))
    }

    @Test func diskHangsAfterTheRequestTimeout() {
        #expect(findings(.init(state: blocked), ticks: 27) == .init())
        #expect(findings(.init(state: blocked), ticks: 28) == .init(isStateHanging: true))
        #expect(findings(.init(log: blocked), ticks: 28) == .init(isLogHanging: true, isLogSlow: true))
    }

    @Test func noMemberStandsOutWhenAllAreSlow() {
        #expect(findings(.init(log: blocked), ticks: 24) { $0.logMilliseconds = 3000 } == .init())
        #expect(findings(.init(commit: 1), ticks: 40) { $0.lagMilliseconds = 3000 } == .init())
    }

    @Test func memberThatTheQuorumNeedsIsNeitherSlowNorLagging() {
        #expect(findings(.init(log: blocked, commit: 1), ticks: 40, peers: [2]) == .init(isLogHanging: true))
        #expect(
            findings(.init(log: blocked, commit: 1), ticks: 40) { $0.isServing = false } == .init(isLogHanging: true))
        #expect(
            findings(.init(log: blocked, commit: 1), ticks: 40) { $0.canWriteLog = false } == .init(isLogHanging: true))
    }

    @Test func memberThatDoesNotHearTheLeaderLagsBehindAnotherFollower() {
        #expect(findings(.init(), ticks: 29, peers: [3]) { $0.commit = $0.commit.next } == .init(isLagging: true))
    }

    @Test func deadLeaderDoesNotCountTowardsTheQuorumOfTheOthers() {
        #expect(findings(.init(), ticks: 40, peers: [3]) { $0.commit = 1 } == .init())
    }

    @Test func memberReturnsOnlyWellBelowTheLagAtWhichItLeft() {
        #expect(findings(.init(commit: 1), ticks: 5, isOut: true) == .init(isLagging: true))
        #expect(findings(.init(commit: 1), ticks: 4, isOut: true) == .init())
    }

    @Test func pauseOfTheProcessIsNoFinding() {
        #expect(
            findings(.init(log: blocked, commit: 1), ticks: 1, interval: 60_000) { $0.hearsReceiver = false } == .init()
        )
    }

    @Test func memberLagsARequestTimeoutAfterTheLeaderHasCommitted() {
        #expect(findings(.init(), ticks: 28) { $0.commit = 1 } == .init())
        #expect(findings(.init(), ticks: 29) { $0.commit = 1 } == .init(isLagging: true))
        #expect(findings(.init(applied: 1), ticks: 29) { $0.commit = 1 } == .init())
    }

    @Test func lastReportBeforeAPartitionDoesNotMakeAMemberUnheard() {
        var check = HealthCheck(FakeHost.configuration())
        var report = HealthReport()
        report.hearsReceiver = false
        check.receive(report, from: MemberID(2))
        for _ in 0..<12 {
            check.observe(.init(leader: MemberID(2)), after: 250)
            #expect(
                check.findings(in: Configuration(voters: [1, 2, 3].map { MemberID($0) }), isOutOfService: false)
                    == .init())
        }
    }

    @Test func onlyTheLeaderCanFindAMemberUnheard() {
        #expect(findings(.init(), ticks: 28) { $0.hearsReceiver = false } == .init())
        #expect(findings(.init(), ticks: 29) { $0.hearsReceiver = false } == .init(isUnheard: true))
        #expect(findings(.init(), ticks: 40, peers: [3]) { $0.hearsReceiver = false } == .init())
    }
}
