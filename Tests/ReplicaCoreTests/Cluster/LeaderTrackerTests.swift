import Codec
import Raft
import Testing

@testable import ReplicaCore

@Suite("Leader tracker and disk state")
struct LeaderTrackerTests {
    private let three = Configuration(voters: [MemberID(1), MemberID(2), MemberID(3)])

    private func timeoutReason(_ leader: MemberID, start: Int64, connections: [MemberID: Int64]) -> Unavailable {
        let tracker = LeaderTracker(current: leader, since: 5, sinceMonotonic: MonotonicTime(1000))
        return tracker.timeoutReason(
            since: MonotonicTime(start), at: MonotonicTime(3000), localID: MemberID(1), election: 100,
            configuration: three, connections: connections)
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
        diskState.update(.log, .diskFull)
        diskState.update(.state, .diskFull)
        diskState.update(.log, nil)
        #expect(diskState.writeRejection() == .diskFull)
        diskState.update(.state, nil)
        #expect(diskState.writeRejection() == nil)
        diskState.enter(.stopping)
        diskState.enter(.transferringLeadership)
        #expect(diskState.isStopping && diskState.writeRejection() == .stopped)
    }

    @Test("A disk that alternates between full and writable is logged once, and other stall causes are distinguished")
    func flappingDiskIsLoggedOnceAndCausesAreDistinguished() {
        let diskState = DiskState(isQuarantined: false)
        let second: Int64 = 1_000_000_000
        var logged: [DiskStateChange] = []
        for step in 0..<100 {
            diskState.update(.log, step % 2 == 0 ? .diskFull : nil)
            if let change = diskState.changeToLog(at: MonotonicTime(Int64(step) * second / 4)) { logged.append(change) }
        }
        #expect(logged == [.fault(.diskFull)])
        #expect(
            diskState.changeToLog(at: MonotonicTime(26 * second)) == nil
                && diskState.changeToLog(at: MonotonicTime(27 * second)) == .recovered
                && diskState.changeToLog(at: MonotonicTime(30 * second)) == nil)
        diskState.update(.state, .locked)
        #expect(
            diskState.changeToLog(at: MonotonicTime(31 * second)) == .fault(.filesLocked)
                && diskState.writeRejection() == .filesLocked
                && diskState.stateStall != nil)
        diskState.update(.log, .removed)
        #expect(
            diskState.changeToLog(at: MonotonicTime(32 * second)) == .fault(.filesRemoved)
                && diskState.writeRejection() == .filesRemoved)
    }
}
