import Raft
import Testing

@testable import ReplicaCore

@Suite("Leader tracker and disk state")
struct LeaderTrackerTests {
    private let three = Configuration(voters: [MemberID(1), MemberID(2), MemberID(3)])

    private func timeoutReason(_ leader: MemberID, start: Int64, connections: [MemberID: Int64]) -> Unavailable {
        var tracker = LeaderTracker()
        _ = tracker.update(leader, wall: 5, monotonic: 1000)
        return tracker.timeoutReason(
            since: start, at: 3000, localID: MemberID(1), election: 100, configuration: three, connections: connections)
    }

    @Test("A timeout is attributed to a lost leader, a lost connection or neither")
    func timeoutIsAttributedToLeaderOrConnectionLoss() {
        #expect(timeoutReason(MemberID(2), start: 900, connections: [:]) == .timedOutLeaderLost)
        #expect(timeoutReason(MemberID(2), start: 2000, connections: [:]) == .timedOutConnectionLost)
        #expect(timeoutReason(MemberID(2), start: 2000, connections: [MemberID(2): 999]) == .timedOutConnectionLost)
        #expect(timeoutReason(MemberID(2), start: 2000, connections: [MemberID(2): 1000]) == .timedOut)
        #expect(timeoutReason(MemberID(1), start: 2000, connections: [:]) == .timedOutConnectionLost)
        #expect(timeoutReason(MemberID(1), start: 2000, connections: [MemberID(3): 5000]) == .timedOut)
        #expect(timeoutReason(.none, start: 2000, connections: [:]) == .timedOut)
    }

    @Test("A stall begins with the first full file and ends when the last one recovers")
    func stallLastsFromFirstFullFileToLastRecovered() {
        let diskState = DiskState(isQuarantined: false)
        let changes = [
            diskState.update(.log, .diskFull, at: 0), diskState.update(.state, .diskFull, at: 0),
            diskState.update(.log, nil, at: 0),
        ]
        #expect(changes == [true, false, false] && diskState.writeRejection() == .diskFull)
        #expect(diskState.update(.state, nil, at: 0) && diskState.writeRejection() == nil)
        diskState.enter(.stopping)
        diskState.enter(.transferringLeadership)
        #expect(diskState.isStopping && diskState.writeRejection() == .stopped)
    }

    @Test("A stalled follower ends its watches once the stall has lasted, and then every second")
    func stalledFollowerEndsWatchesAfterDelayThenEverySecond() {
        let diskState = DiskState(isQuarantined: false)
        let quarter: Int64 = 250_000_000
        let endedAt = (0..<20).filter { diskState.shouldEndWatches(isStalledFollower: $0 != 3, at: Int64($0) * quarter) }
        #expect(endedAt == [12, 16])
    }

    @Test("A disk that alternates between full and writable is logged once, and other stall causes are distinguished")
    func flappingDiskIsLoggedOnceAndCausesAreDistinguished() {
        let diskState = DiskState(isQuarantined: false)
        let second: Int64 = 1_000_000_000
        var logged: [DiskStateChange] = []
        for step in 0..<100 {
            _ = diskState.update(.log, step % 2 == 0 ? .diskFull : nil, at: Int64(step) * second / 4)
            if let change = diskState.changeToLog(at: Int64(step) * second / 4) { logged.append(change) }
        }
        #expect(logged == [.stalled(.diskFull)])
        #expect(
            diskState.changeToLog(at: 26 * second) == nil && diskState.changeToLog(at: 27 * second) == .recovered
                && diskState.changeToLog(at: 30 * second) == nil)
        _ = diskState.update(.state, .locked, at: 31 * second)
        #expect(
            diskState.changeToLog(at: 31 * second) == .stalled(.locked) && diskState.writeRejection() == .filesLocked
                && diskState.isStateDatabaseFull)
        _ = diskState.update(.log, .removed, at: 32 * second)
        #expect(
            diskState.changeToLog(at: 32 * second) == .stalled(.removed) && diskState.writeRejection() == .filesRemoved)
    }
}
