import Codec
import Members
import Raft
import ReplicaCore
import StorageFiles
import V2Store

/// A simulated cluster with its hosts, network, clients and faults. It runs on one thread and is determined by one
/// seed.
package final class World {
    package let seed: UInt64
    package let settings: SimulationSettings
    package let checks = SafetyChecks()
    /// Event counts for the report, by name.
    package private(set) var counts: [String: Int] = [:]
    /// Receives a line for each notable event when a seed is traced.
    package var trace: ((String) -> Void)?
    /// Whether the trace also includes every delivered message.
    package var tracesMessages = false

    static let maxV2Events = 100
    static let cluster = ClusterID(0xC0FFEE)
    /// 2026-01-01 in nanoseconds since 1970 UTC. Wall clocks start near this time.
    static let wallClockStart: Int64 = 1_767_225_600_000_000_000

    var time = SimulatedTime<SimulationEvent>()
    var random: SimulatedRandom
    var network: SimulatedNetwork
    let disk: SimulatedDisk
    let archive: SimulatedArchive
    private(set) var hosts: [SimulatedHost] = []
    /// The IDs of `hosts` in the same order, for fast searching.
    private var ids: [MemberID] = []
    var workload: Workload
    /// The next revision of each watcher.
    var watchersNext = [Int64](repeating: 2, count: World.watchers)
    var faults: Faults
    /// The membership after the latest change applied on any member.
    var newestMembership: (index: Index, members: [Member]) = (0, [])
    var isCalm = false
    var messagesInFlight = 0
    /// More than seven members can reasonably have in flight, even if some are paused.
    static let maxMessagesInFlight = 50_000
    var background: [any BackgroundClient] = []
    /// The IDs below this one are used by the random commands and the planted divergence.
    var lastLeaseID: Int64 = 100
    /// The highest index whose effects have been passed to the checkers of watches and leases.
    var lastObserved: Index = 0
    /// The highest indexes that the replica of any process has known to be committed, and to be applied.
    var highestCommitted: Index = 0
    var highestApplied: Index = 0
    /// The number of client operations that have completed in the calm phase.
    var servedInCalm = 0
    /// The highest term of any process that has terminated.
    var highestTerminatedTerm: UInt64 = 0
    /// While all disks are full: the highest term, the number of members and the number of starts when that period
    /// began.
    var fullDisks: (term: UInt64, members: Int, starts: Int)?
    /// The end of the current or last quiet period.
    var quietUntil: UInt64 = 0
    var quietTime: UInt64 = 0
    var servedInQuiet = 0
    var progress = MajorityProgress()
    var outage: Outage?
    /// The microseconds from each silent leader failure with healthy followers to the next applied write.
    var failoverTimes: [UInt64] = []

    package init(seed: UInt64, settings given: SimulationSettings? = nil) {
        self.seed = seed
        var random = SimulatedRandom(seed: seed)
        var settingsRandom = random.fork()
        settings = given ?? SimulationSettings(drawnFrom: &settingsRandom)
        network = SimulatedNetwork(settings, random.fork())
        disk = SimulatedDisk(seed: random.next())
        workload = Workload(settings, random.fork())
        faults = Faults(settings, random.fork())
        archive = settings.archiveStorage.makeArchive(seed: ~seed)
        self.random = random
        checks.leases = LeaseSafety(fastestClock: UInt64(1000 + max(0, settings.clockSkews.max() ?? 0)))
        checks.ttls = TTLSafety(maxSkew: settings.clockSkews.map(\.magnitude).max() ?? 0)
        archive.bucket?.observe = { [unowned self] fault, _ in count(fault.rawValue) }
    }

    /// Whether the seed produces a run of hours, with quiet periods between its faults.
    package static func isLong(seed: UInt64) -> Bool {
        var random = SimulatedRandom(seed: seed)
        var settingsRandom = random.fork()
        return SimulationSettings(drawnFrom: &settingsRandom).quiet != nil
    }

    // MARK: Time

    package var now: UInt64 { time.now }

    func schedule(after microseconds: UInt64, _ event: SimulationEvent) { time.schedule(after: microseconds, event) }
    func schedule(at moment: UInt64, _ event: SimulationEvent) { time.schedule(at: moment, event) }

    func fsyncTime(of member: MemberID, _ random: inout SimulatedRandom) -> UInt64 {
        let host = hosts[hostIndex(of: member)]
        if isQuiet { return host.syncDelay + random.skewed(100...2_000) }
        let time = random.skewed(settings.fsync)
        return host.isSlow ? time * 20 + 100_000 : time
    }

    func applyTime(_ random: inout SimulatedRandom) -> UInt64 {
        isQuiet ? random.skewed(10...500) : random.skewed(settings.applyDelay)
    }

    // MARK: Counting and tracing

    func count(_ name: String) { counts[name, default: 0] += 1 }

    func traceEvent(_ text: @autoclosure () -> String) {
        guard let trace else { return }
        let milliseconds = now / 1000
        trace("\(milliseconds / 1000).\(String(1000 + milliseconds % 1000).dropFirst()) \(text())")
    }

    // MARK: Members

    func add(_ host: SimulatedHost) {
        hosts.append(host)
        ids.append(host.id)
    }

    func isKnown(_ member: MemberID) -> Bool { ids.contains(member) }

    func hostIndex(of member: MemberID) -> Int {
        guard let index = ids.firstIndex(of: member) else {
            // All IDs come from the simulator itself.
            preconditionFailure("simulation: no host has the member ID \(member)")
        }
        return index
    }

    func running(_ process: MemberProcess) -> SimulatedMember? {
        guard let member = hosts[hostIndex(of: process.member)].member,
            member.process.incarnation == process.incarnation
        else {
            return nil
        }
        return member
    }

    var runningMembers: [SimulatedMember] { hosts.compactMap(\.member) }

    var leader: SimulatedMember? {
        var leader: SimulatedMember?
        for host in hosts {
            guard let member = host.member, member.role == .leader else { continue }
            if leader.map({ $0.term < member.term }) ?? true { leader = member }
        }
        return leader
    }

    // MARK: Messages

    func send(_ message: PeerMessage, from member: SimulatedMember) {
        guard isKnown(message.to) else { return }
        for delay in network.delays(from: member.id, to: message.to, bytes: bulkBytes(message), at: now) {
            messagesInFlight += 1
            schedule(after: delay, .deliver(message, from: member.id, after: member.links.lastTime))
        }
        if messagesInFlight > World.maxMessagesInFlight {
            checks.report("message storm", "\(messagesInFlight) messages are in flight at once")
        }
    }

    /// The size of a message with entries or proposals; 0 for a short message.
    private func bulkBytes(_ message: PeerMessage) -> UInt64 {
        guard settings.bytesPerSecond != nil else { return 0 }
        switch message {
        case .raft(let raft, _):
            guard case .append = raft.body else { return 0 }
        case .stateReport, .health: return 0
        case .forward: break
        case .forwarded, .denied, .leaseRequest, .leaseResponse: return 0
        }
        return UInt64(PeerMessageCodec.maxSize(of: message))
    }
}

/// A simulated host with its disk, its clock and, most of the time, a running process.
final class SimulatedHost {
    let id: MemberID
    var incarnation = 0
    var member: SimulatedMember?
    /// The origin of its monotonic clock in milliseconds.
    let clockStart: UInt64
    /// The milliseconds that its clock advances per simulated second.
    let clockSpeed: UInt64
    var wallClockOffset: Int64 = 0
    /// The highest index of each term that its log has ever synced.
    var synced: [Term: Index] = [:]
    var isSlow = false
    var isFull = false
    /// The files to which no write returns.
    var hungFiles: [WrittenFile] = []
    /// Microseconds that are added to each sync of the log.
    var syncDelay: UInt64 = 0
    /// Whether its process must not be started, because its disk is lost or it has left the cluster.
    var isGone = false
    /// Whether a start is scheduled.
    var isStarting = false
    /// Whether its disk may be corrupt, which may make a start fail.
    var isSuspect = false
    /// Whether a leader has ever found it behind the start of its log.
    var hasNeededSnapshot = false
    /// Stands in for the divergence marker file.
    var isDiverged = false
    /// Present from a lost page write until the state is sound again.
    var reference: ReferenceState?
    /// The state database at the start of a page fault.
    var earlierState: [UInt8]?
    var isUnreliable: Bool { isSuspect || reference != nil }
    var history = HistorySafety.Host()

    let volume: String
    var directory: DataDirectory { DataDirectory(path: volume) }

    init(id: MemberID, clockStart: UInt64, clockSpeed: UInt64) {
        self.id = id
        self.clockStart = clockStart
        self.clockSpeed = clockSpeed
        volume = "/sim/\(id)"
    }
}
