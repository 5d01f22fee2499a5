import Codec
import Raft
import Replication

/// Drives `ReplicaMachine`: passes it one event at a time, hands its effects to the `Replica` and runs its timer.
package final class RaftNode {
    package private(set) var machine: ReplicaMachine
    /// The position that the event loop has seen applied. It advances before the results of a batch are handled, and
    /// `machine.applied` afterwards.
    var applied: LogPosition
    private(set) var leaderTracker = LeaderTracker()
    weak var replica: Replica?
    /// The election timeout in nanoseconds.
    let electionTimeout: Int64
    private let id: MemberID
    private let heartbeatMilliseconds: UInt64
    private let timers: any ReplicaTimers
    private let work: DeferredWork
    private let clock: ClusterClock
    private let disk: DiskState
    private let metrics: NodeMetrics
    private var isStepping = false
    /// Events that arose while effects were being executed.
    private var events: [ReplicaEvent] = []
    /// The timer for the machine's next deadline, and its time in monotonic milliseconds.
    private var timer: (any Cancellable)?
    private var timerDue: UInt64?

    init(
        _ machine: ReplicaMachine, _ configuration: ReplicaConfiguration, timers: any ReplicaTimers, work: DeferredWork,
        clock: ClusterClock, disk: DiskState, metrics: NodeMetrics
    ) {
        self.machine = machine
        self.machine.maxLearners = configuration.maxLearners
        self.timers = timers
        self.work = work
        self.clock = clock
        self.disk = disk
        self.metrics = metrics
        applied = machine.applied
        id = machine.core.id
        heartbeatMilliseconds = configuration.heartbeatMilliseconds
        electionTimeout = Int64(clamping: configuration.electionMilliseconds) * 1_000_000
    }

    var leader: MemberID { machine.core.leader }
    var term: Term { machine.core.term }
    /// The entries up to this index are durable on a quorum, which need not include this member.
    var committed: Index { machine.core.committed }
    /// The entries up to this index are committed, and durable in the local log.
    var durablyCommitted: Index { machine.core.durablyCommitted }
    var configuration: Configuration { machine.configuration }
    /// Whether this member is the only voter.
    package var isSingleVoter: Bool { machine.isSingleVoter }
    /// Whether the latest configuration in the log has another voter or a learner.
    package var hasPeers: Bool { !isSingleVoter || !configuration.learners.isEmpty }
    package var isLeading: Bool { machine.core.role == .leader }
    var hasOtherLeader: Bool { leader != .none && leader != id }

    /// Whether this member is the leader and has applied its term's opening entry, and therefore all previously
    /// acknowledged writes.
    var isEstablishedLeader: Bool { isLeading && (machine.noOpIndex.map { applied.index >= $0 } ?? false) }

    /// Whether this member has no peers, cannot write its log, and has applied all of it. It needs no election to serve
    /// reads.
    var isCurrentWithoutDisk: Bool { disk.space == .full && !hasPeers && applied.index >= machine.core.durable }

    /// See `ReplicaMachine.setQuotaRoom`.
    func setQuotaRoom(bytes: Int) { machine.setQuotaRoom(bytes: bytes) }

    /// See `ReplicaMachine.recordLogGrowth`.
    func recordLogGrowth(bytes: Int) { machine.recordLogGrowth(bytes: bytes) }

    /// See `ReplicaMachine.entries`.
    func cachedEntries(after index: Index, upTo: Index) -> [LogEntry]? {
        // A plain call would first copy the whole machine.
        func read(_ machine: inout ReplicaMachine) -> [LogEntry]? { machine.entries(after: index, upTo: upTo) }
        return read(&machine)
    }

    /// Passes one event to the machine and executes its effects. Events that result from them are queued, so that
    /// persist requests stay in order.
    func step(_ event: ReplicaEvent) {
        guard !isStepping else { return events.append(event) }
        isStepping = true
        stepOnce(event)
        while !events.isEmpty {
            var taken: [ReplicaEvent] = []
            swap(&taken, &events)
            for event in taken { stepOnce(event) }
        }
        isStepping = false
    }

    private func stepOnce(_ event: ReplicaEvent) {
        var effects = ReplicaEffects()
        let now = timers.monotonicMilliseconds
        machine.clock = clock.isEstimated ? nil : (clock.now, clock.ttlClockOffset)
        machine.handle(event, at: now, into: &effects)
        replica?.execute(effects)
        scheduleTimer()
    }

    /// Records the machine's leader. Returns false if it has not changed.
    func updateLeader() -> Bool {
        let leader = leader
        guard leader != leaderTracker.current else { return false }
        if leader != .none { metrics.counters.leaderChanges += 1 }
        leaderTracker = LeaderTracker(current: leader, since: clock.ttlNow, sinceMonotonic: timers.monotonic)
        return true
    }

    /// Classifies the timeout of a request that began at `start`.
    func timeoutReason(since start: MonotonicTime, at now: MonotonicTime, connections: [MemberID: Int64]) -> Unavailable
    {
        leaderTracker.timeoutReason(
            since: start, at: now, localID: id, election: electionTimeout, configuration: configuration,
            connections: connections)
    }

    /// Returns the lines for the server log.
    func logEvents(for event: CoreLogEvent) -> [ReplicaLogEvent] {
        guard case .becameLeader(let term) = event else { return isSingleVoter ? [] : [.core(id, event)] }
        return (isSingleVoter ? [.electionStarted(id, term: term)] : []) + [.becameLeader(id, term: term)]
    }

    // MARK: The timer

    /// Schedules one timer for the machine's next deadline. If the deadline moves later, as the election deadline does
    /// with each heartbeat, the timer is not rescheduled: it fires, finds nothing due and is scheduled again.
    private func scheduleTimer() {
        guard !disk.isStopping, let due = machine.wakeUp else { return }
        if let timerDue, timerDue <= due { return }
        timer?.cancel()
        let now = timers.monotonicMilliseconds
        let delay = due > now ? min(due - now, Self.maxDelayMilliseconds) : 1
        timerDue = now + delay
        // Not weak: a weak reference makes every later retain of its object slower. `stop` cancels the timer.
        timer = timers.schedule(after: Int64(delay) * 1_000_000, handleTimer)
    }

    /// A day, so that the delay fits in nanoseconds.
    private static let maxDelayMilliseconds: UInt64 = 86_400_000

    private func handleTimer() {
        timer = nil
        timerDue = nil
        guard !disk.isStopping else { return }
        work.perform {
            let now = timers.monotonicMilliseconds
            guard let due = machine.wakeUp, due <= now else { return scheduleTimer() }
            if isLeading, now - due > heartbeatMilliseconds { metrics.counters.lateHeartbeats += 1 }
            step(.tick)
        }
    }

    func stop() { timer?.cancel() }
}
