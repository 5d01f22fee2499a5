import Codec
import DequeModule
import Raft

/// Finds the faults that no error reports: a disk that hangs, a lag behind the cluster, and a leader that does not hear this member.
///
/// A member is compared with the other voters, so that none is singled out when all are slow. Times are milliseconds for which the
/// process has run; its own pause is no evidence against a disk or a peer. See "A sick member" in docs/architecture/raft.md.
struct HealthCheck {
    enum DiskFinding {
        case responsive
        /// It has not answered for a request timeout, but too few others are known to do better.
        case hanging
        /// It hangs, and the disks of the others do not.
        case hangingAlone
    }

    struct Findings: Equatable {
        var log = DiskFinding.responsive
        var state = DiskFinding.responsive
        var isLagging = false
        var isUnheard = false

        /// Whether the others do better than this member.
        var isOutlier: Bool { log == .hangingAlone || state == .hangingAlone || isLagging || isUnheard }
    }

    /// This member at one tick.
    struct Observation {
        var log = DiskSample()
        var state = DiskSample()
        var commit: Index = 0
        /// The last entry that is both durable and applied.
        var completed: Index = 0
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
    /// Whether an entry has been committed during the present wait for the state's disk. Only that shows that the logs of a quorum
    /// still work: in an idle cluster the reports describe old syncs, and this member's log may hang unnoticed.
    private var hasCommittedDuringWait = false
    /// The commit index at each recent tick, until it is completed.
    private var backlog = Deque<(commit: Index, time: Int64)>()
    /// From the first to the last of the leader's consecutive reports that it does not hear this member. Silence does not extend it.
    private var unheard: (first: Int64, last: Int64)?
    private var lastKnewLeader: Int64 = 0
    private var peers: [(id: MemberID, report: HealthReport, time: Int64)] = []
    /// The election timeout, but at least a second: pauses below that are common on sound hosts.
    private let timeout: Int64
    private let requestTimeout: Int64

    /// One call is compared with one call of the others.
    private static let waitFactor: Int64 = 4
    /// An entry may wait for the commit before it, the syncs of a checkpoint, and its own commit.
    private static let lagFactor: Int64 = 8
    /// Two ticks. A longer interval is a pause of the process.
    private static let maxInterval: Int64 = 500
    /// Over 15 minutes of ticks, which exceeds every limit.
    private static let maxBacklog = 4096

    init(_ configuration: ReplicaConfiguration) {
        timeout = max(Int64(clamping: configuration.electionMilliseconds), 1000)
        requestTimeout = configuration.requestTimeoutNanoseconds / 1_000_000
    }

    private var lag: Int64 { now - (backlog.first?.time ?? now) }

    /// Whether the others have had the time for an election, and have not won it.
    var isElectionOverdue: Bool { now - lastKnewLeader >= 2 * timeout }

    mutating func receive(_ report: HealthReport, from member: MemberID) {
        peers.removeAll { $0.id == member }
        peers.append((member, report, now))
    }

    mutating func observe(_ observed: Observation, after interval: Int64) {
        let elapsed = min(interval, Self.maxInterval)
        now += elapsed
        hasCommittedDuringWait = state.wait > 0 && (hasCommittedDuringWait || observed.commit > commit)
        log.update(observed.log, after: elapsed)
        state.update(observed.state, after: elapsed)
        peers.removeAll { [oldest = now - 2 * timeout] in $0.time < oldest }
        let leader = peers.first { $0.id == observed.leader }
        if let leader, !leader.report.hearsReceiver {
            unheard = (unheard?.first ?? leader.time, leader.time)
        } else {
            unheard = nil
        }
        if observed.leader != .none { lastKnewLeader = now }

        commit = observed.commit
        // A lost peer's commit index is forgotten with its report. This member may be the only one that can succeed it.
        let target = peers.reduce(commit) { max($0, $1.report.commit) }
        backlog.append((target, now))
        while let first = backlog.first, min(first.commit, target) <= observed.completed || backlog.count > Self.maxBacklog {
            backlog.removeFirst()
        }
    }

    /// The recent reports of the other voters that can write their logs.
    private func voters(of configuration: Configuration) -> [HealthReport] {
        peers.filter { $0.report.canWriteLog && configuration.voters.contains($0.id) }.map(\.report)
    }

    /// Whether another voter can serve the clients if this member cannot write the file. Without its state, a member still counts
    /// towards the quorum.
    func canOthersServe(without file: WrittenFile, in configuration: Configuration) -> Bool {
        let others = voters(of: configuration)
        return others.contains(where: \.isServing) && (file == .state || others.count >= configuration.quorum)
    }

    /// - Parameter isOutOfService: Lowers the limit for the lag, so that a member does not return just below it.
    func findings(in configuration: Configuration, isOutOfService: Bool) -> Findings {
        /// Whether `value` reaches the limit, and exceeds a multiple of the delay in the fastest quorum of the others.
        func standsOut(_ value: Int64, limit: Int64, factor: Int64, among delays: [UInt32]) -> Bool {
            guard value >= limit, let usual = delays.sorted().prefix(configuration.quorum).last else { return false }
            return value > factor * Int64(usual)
        }
        func finding(_ file: WrittenFile, wait: Int64, among delays: [UInt32]) -> DiskFinding {
            let isAlone = standsOut(wait, limit: 2 * timeout, factor: Self.waitFactor, among: delays)
            let isReplaceable =
                file == .log || hasCommittedDuringWait
                ? canOthersServe(without: file, in: configuration)
                : wait >= requestTimeout && canOthersServe(without: .log, in: configuration)
            if isAlone, isReplaceable { return .hangingAlone }
            return wait >= requestTimeout ? .hanging : .responsive
        }
        let others = voters(of: configuration)
        let serving = others.filter(\.isServing)
        var findings = Findings()
        findings.log = finding(.log, wait: log.wait, among: others.map(\.logMilliseconds))
        findings.state = finding(.state, wait: state.wait, among: serving.map { max($0.logMilliseconds, $0.stateMilliseconds) })
        let lags = serving.map { max($0.logMilliseconds, $0.stateMilliseconds, $0.lagMilliseconds) }
        findings.isLagging = standsOut(lag, limit: (isOutOfService ? 1 : 3) * timeout, factor: Self.lagFactor, among: lags)
        if let unheard { findings.isUnheard = unheard.last - unheard.first >= timeout }
        return findings
    }

    func report(for member: MemberID, isServing: Bool, canWriteLog: Bool) -> HealthReport {
        var report = HealthReport()
        report.isServing = isServing
        report.canWriteLog = canWriteLog
        // A member that has just started has not waited for a report yet.
        report.hearsReceiver = now <= 2 * timeout || peers.contains { $0.id == member }
        report.commit = commit
        report.logMilliseconds = log.delay
        report.stateMilliseconds = state.delay
        report.lagMilliseconds = UInt32(clamping: lag)
        return report
    }
}
