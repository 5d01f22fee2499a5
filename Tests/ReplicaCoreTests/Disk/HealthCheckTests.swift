import Codec
import Raft
import Testing

@testable import ReplicaCore

@Suite("Finding a sick member")
struct HealthCheckTests {
    private let blocked = DiskSample(isBlocked: true)

    /// Returns the findings of member 1 of three after this many ticks. Member 2 leads.
    private func findings(
        _ observed: HealthCheck.Observation, ticks: Int, interval: Int64 = 250, peers: [UInt64] = [2, 3], commits: Bool = false,
        report change: (inout HealthReport) -> Void = { _ in }
    ) -> HealthCheck.Findings {
        var check = HealthCheck(FakeHost.configuration())
        var (observed, report) = (observed, HealthReport())
        observed.leader = MemberID(2)
        change(&report)
        for _ in 0..<ticks {
            for peer in peers { check.receive(report, from: MemberID(peer)) }
            if commits { (observed.commit, observed.completed) = (observed.commit.next, observed.commit.next) }

            check.observe(observed, after: interval)
        }
        return check.findings(in: Configuration(voters: [1, 2, 3].map { MemberID($0) }), isOutOfService: false)
    }

    @Test func peerThatNeverReportedIsUnheardOnlyAfterTwoElectionTimeouts() {
        var check = HealthCheck(FakeHost.configuration())
        for tick in 1...9 {
            check.observe(.init(), after: 250)
            #expect(check.report(for: MemberID(2), isServing: true, canWriteLog: true).hearsReceiver == (tick < 9))
        }
    }

    @Test func diskHangsAloneAfterTwoElectionTimeouts() {
        #expect(findings(.init(log: blocked, state: blocked), ticks: 7) == .init())
        #expect(findings(.init(log: blocked), ticks: 8) == .init(log: .hangingAlone))
        #expect(findings(.init(state: blocked), ticks: 8, commits: true) == .init(state: .hangingAlone))
    }

    @Test func noMemberStandsOutWhenAllDisksAreSlow() {
        #expect(findings(.init(log: blocked, state: blocked, commit: 1), ticks: 24) { $0.logMilliseconds = 3000 } == .init())
        #expect(findings(.init(state: blocked), ticks: 24, commits: true) { $0.stateMilliseconds = 3000 } == .init())
    }

    @Test func logThatTheQuorumNeedsHangsOnlyAfterTheRequestTimeout() {
        #expect(findings(.init(log: blocked), ticks: 27, peers: [2]) == .init())
        #expect(findings(.init(log: blocked), ticks: 28, peers: [2]) == .init(log: .hanging))
        #expect(findings(.init(log: blocked), ticks: 28) { $0.canWriteLog = false } == .init(log: .hanging))
        #expect(findings(.init(log: blocked), ticks: 28) { $0.isServing = false } == .init(log: .hanging))
    }

    @Test func stateDiskOfAnIdleClusterHangsOnlyAfterTheRequestTimeout() {
        #expect(findings(.init(state: blocked), ticks: 27) == .init())
        #expect(findings(.init(state: blocked), ticks: 28) == .init(state: .hangingAlone))
    }

    @Test func memberThatTheQuorumNeedsGivesWayOnlyIfItsLogIsSeenToWork() {
        #expect(findings(.init(state: blocked), ticks: 40, peers: [2]) == .init(state: .hanging))
        #expect(findings(.init(state: blocked), ticks: 8, peers: [2], commits: true) == .init(state: .hangingAlone))
    }

    @Test func memberThatDoesNotHearTheLeaderLagsBehindAnotherFollower() {
        #expect(findings(.init(), ticks: 13, peers: [3]) { $0.commit = 1 } == .init(isLagging: true))
    }

    @Test func pauseOfTheProcessIsNoFinding() {
        #expect(findings(.init(log: blocked, commit: 1), ticks: 1, interval: 60_000) { $0.hearsReceiver = false } == .init())
    }

    @Test func memberLagsThreeElectionTimeoutsAfterTheLeaderHasCommitted() {
        #expect(findings(.init(), ticks: 12) { $0.commit = 1 } == .init())
        #expect(findings(.init(), ticks: 13) { $0.commit = 1 } == .init(isLagging: true))
        #expect(findings(.init(completed: 1), ticks: 13) { $0.commit = 1 } == .init())
    }

    @Test func lastReportBeforeAPartitionDoesNotMakeAMemberUnheard() {
        var check = HealthCheck(FakeHost.configuration())
        var report = HealthReport()
        report.hearsReceiver = false
        check.receive(report, from: MemberID(2))
        for _ in 0..<12 {
            check.observe(.init(leader: MemberID(2)), after: 250)
            #expect(check.findings(in: Configuration(voters: [1, 2, 3].map { MemberID($0) }), isOutOfService: false) == .init())
        }
    }

    @Test func onlyTheLeaderCanFindAMemberUnheard() {
        #expect(findings(.init(), ticks: 5) { $0.hearsReceiver = false } == .init(isUnheard: true))
        #expect(findings(.init(), ticks: 40, peers: [3]) { $0.hearsReceiver = false } == .init())
    }
}
