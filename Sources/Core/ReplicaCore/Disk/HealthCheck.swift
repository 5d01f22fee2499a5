import Codec
import DequeModule
import Raft

/// Finds the faults that no error reports: a disk that hangs, a lag behind the cluster, and a leader that does not hear
/// this member.
///
/// A member is compared with the other voters, so that none is singled out when all are slow. Times are milliseconds
/// for which the process has run; its own pause is no evidence against a disk or a peer. See "A sick member" in
/// docs/architecture/raft.md.
struct HealthCheck {
    struct Findings: Equatable {
        /// Whether the disk has not answered for a request timeout.
        var isLogHanging = false
        var isStateHanging = false
        /// Whether the log's disk is so slow that another member should lead, and the others can elect one.
        var isLogSlow = false
        /// Whether requests cannot be answered in time for this reason, while the others are a quorum that can answer
        /// them.
        var isLagging = false
        var isUnheard = false
    }

    /// This member at one tick.
    struct Observation {
        var log = DiskSample()
        var state = DiskSample()
        var commit: Index = 0
        var applied: Index = 0
        var leader = MemberID.none
    }

    private struct Disk {
        private(set) var wait: Int64 = 0
        /// As in `HealthReport`.
        private(set) var delay: UInt32 = 0

        mutating func update(_ sample: DiskSample, after elapsed: Int64) {
            wait = sample.isBlocked ? wait + elapsed : 0
            delay = UInt32(clamping: max(wait, sample.lastSyncNanoseconds / 1_000_000))
        }
    }

    private var now: Int64 = 0
    private var log = Disk()
    private var state = Disk()
    private var commit: Index = 0
    /// The commit index at each recent tick, until it is applied.
    private var backlog = Deque<(commit: Index, time: Int64)>()
    /// From the first to the last of the leader's consecutive reports that it does not hear this member. Silence does
    /// not extend it.
    private var unheard: (first: Int64, last: Int64)?
    private var lastKnewLeader: Int64 = 0
    /// Whether the others have committed entries long after this member last knew a leader. It does not hear that one.
    private var hasHiddenLeader = false
    private var peers: [(id: MemberID, report: HealthReport, time: Int64)] = []
    /// The election timeout, but at least a second: pauses below that are common on sound hosts.
    private let timeout: Int64
    private let requestTimeout: Int64

    /// A delay stands out if it exceeds that of the others this many times.
    private static let factor: Int64 = 4
    /// Two ticks. A longer interval is a pause of the process.
    private static let maxInterval: Int64 = 500
    /// Over 15 minutes of ticks, which exceeds every limit.
    private static let maxBacklog = 4096

    init(_ configuration: ReplicaConfiguration) {
        timeout = max(Int64(clamping: configuration.electionMilliseconds), 1000)
        requestTimeout = configuration.requestTimeoutNanoseconds / 1_000_000
    }

    /// The time for an election. A report is valid for as long, and a leader waits as long for its disk.
    private var patience: Int64 { 2 * timeout }

    private var lag: Int64 { now - (backlog.first?.time ?? now) }

    var servingPeers: [MemberID] { peers.filter(\.report.isServing).map(\.id) }

    /// Whether the others have had the time for an election, and have not won it.
    var isElectionOverdue: Bool { now - lastKnewLeader >= patience }

    mutating func receive(_ report: HealthReport, from member: MemberID) {
        if isElectionOverdue, peers.contains(where: { $0.id == member && $0.report.commit < report.commit }) {
            hasHiddenLeader = true
        }
        peers.removeAll { $0.id == member }
        peers.append((member, report, now))
    }

    mutating func observe(_ observed: Observation, after interval: Int64) {
        let elapsed = min(interval, Self.maxInterval)
        now += elapsed
        log.update(observed.log, after: elapsed)
        state.update(observed.state, after: elapsed)
        peers.removeAll { [oldest = now - patience] in $0.time < oldest }
        let leader = peers.first { $0.id == observed.leader }
        if let leader, !leader.report.hearsReceiver {
            unheard = (unheard?.first ?? leader.time, leader.time)
        } else {
            unheard = nil
        }
        if observed.leader != .none {
            lastKnewLeader = now
            hasHiddenLeader = false
        }

        commit = observed.commit
        // A lost peer's commit index is forgotten with its report. This member may be the only one that can succeed it.
        let target = peers.reduce(commit) { max($0, $1.report.commit) }
        backlog.append((target, now))
        while let first = backlog.first,
            min(first.commit, target) <= observed.applied || backlog.count > Self.maxBacklog
        {
            backlog.removeFirst()
        }
    }

    /// Whether the other voters whose reports meet the condition are a quorum, of which at least one serves clients.
    func areOthersQuorum(in configuration: Configuration, where isMet: (HealthReport) -> Bool) -> Bool {
        let others = peers.filter { configuration.voters.contains($0.id) && isMet($0.report) }
        return others.contains(where: \.report.isServing)
            && others.count + (hasHiddenLeader ? 1 : 0) >= configuration.quorum
    }

    /// - Parameter isOutOfService: Lowers the limit for a delay, so that a member does not return just below it.
    func findings(in configuration: Configuration, isOutOfService: Bool) -> Findings {
        func standsOut(_ delay: Int64, from other: (HealthReport) -> UInt32) -> Bool {
            areOthersQuorum(in: configuration) { $0.canWriteLog && delay > Self.factor * Int64(other($0)) }
        }
        func isTooLong(_ delay: Int64) -> Bool {
            delay >= (isOutOfService ? timeout : requestTimeout) && standsOut(delay, from: \.lagMilliseconds)
        }
        var findings = Findings()
        findings.isLogHanging = log.wait >= requestTimeout
        findings.isStateHanging = state.wait >= requestTimeout
        findings.isLogSlow = log.wait >= patience && standsOut(log.wait, from: \.logMilliseconds)
        findings.isLagging = isTooLong(lag)
        if let unheard { findings.isUnheard = isTooLong(unheard.last - unheard.first) }
        return findings
    }

    func report(for member: MemberID, isServing: Bool, canWriteLog: Bool) -> HealthReport {
        var report = HealthReport()
        report.isServing = isServing
        report.canWriteLog = canWriteLog
        // A member that has just started has not waited for a report yet.
        report.hearsReceiver = now <= patience || peers.contains { $0.id == member }
        report.commit = commit
        report.logMilliseconds = log.delay
        report.stateMilliseconds = state.delay
        report.lagMilliseconds = UInt32(clamping: lag)
        return report
    }
}
