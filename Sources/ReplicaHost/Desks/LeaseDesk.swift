import HeapModule
import Raft
import Revisions

/// The leases as applied, and on the leader their timers.
///
/// That a lease exists is applied from the log. When it ends is known to the leader alone: a new leader grants each lease its
/// full time to live again, or the remainder of its checkpoint, so a leader change ends none early (spec v3.md §5). An expiry is
/// an entry, proposed only by a leader that a quorum has just confirmed.
///
/// The leader also follows its own log ahead of apply (`noteAppended`), because a follower may already have applied and
/// acknowledged those entries. Times are steady nanoseconds, except on the lease clock (`LeaseCheckpoint`).
struct LeaseDesk {
    /// Seconds to live, by id; as applied here.
    private var seconds: [Int64: Int64]
    /// As applied here.
    private(set) var checkpoint: LeaseCheckpoint
    /// Nil unless this member leads and has applied the first entry of its term.
    private var leadership: Leadership?
    private var timers: [Int64: Timer] = [:]
    /// Each lease, maybe with an end that was put off since; and what revoked ones have left behind.
    private var order = Heap<End>()
    /// Leases that have no checkpoint at the end of the leader's log.
    private var withoutCheckpoint: Set<Int64> = []
    /// The index of the last revoke or expiry of each lease that is in the leader's log and not yet applied.
    private var pendingRevokes: [Int64: Index] = [:]

    private struct Leadership {
        let since: Int64
        /// The lease clock at `since`.
        let clock: Int64
        var nextCheckpoint: Int64

        /// The lease clock at `time`, rounded down.
        func clock(at time: Int64) -> Int64 { saturatingSum(clock, max(0, time - since) / LeaseDesk.millisecond) }
    }

    private struct Timer {
        /// The end that clients were promised. Time-to-live calls report it and checkpoints record it.
        var promisedEnd: Int64
        /// The time of expiry: `promisedEnd`, or later during a grace period and after a renewal that was not acknowledged.
        var end: Int64
        /// The time of the one entry in `order` that counts: an id may be granted again.
        var place: Int64
        /// The index of the entry that last reset the checkpoint.
        var resetIndex: Index = 0
        /// Renewals between `beginRenewal` and `finishRenewal`. A new checkpoint meanwhile would make them start over.
        var renewals = 0
    }

    private struct End: Comparable {
        var at: Int64
        var lease: Int64

        static func < (left: End, right: End) -> Bool { (left.at, left.lease) < (right.at, right.lease) }
    }

    private static let millisecond: Int64 = 1_000_000
    private static let second: Int64 = 1_000_000_000
    /// An end that was proposed is proposed again after this time, if the lease is still there.
    private static let againAfter = 3 * second
    /// A leader change extends a lease by about this much. It is well below the shortest time to live at default settings, 2 s.
    private static let checkpointInterval = 400 * millisecond
    /// Keeps a checkpoint entry below 200 KB; further leases go into the next one.
    private static let deadlinesPerCheckpointMax = 5000
    /// So few entries of revoked leases are not worth a new heap.
    private static let leftBehindMax = 1024

    init(_ leases: [(id: Int64, seconds: Int64)], checkpoint: LeaseCheckpoint = LeaseCheckpoint()) {
        seconds = Dictionary(leases.map { ($0.id, $0.seconds) }) { first, _ in first }
        self.checkpoint = checkpoint
    }

    var isLeading: Bool { leadership != nil }

    /// Those that end first come first, where that is known; else ordered by id.
    var ids: [Int64] { seconds.keys.map { End(at: timers[$0]?.end ?? .max, lease: $0) }.sorted().map(\.lease) }

    func contains(_ lease: Int64) -> Bool { seconds[lease] != nil }

    /// Entries that are kept for finding ends, those of revoked leases too.
    var orderCount: Int { order.count }

    // MARK: What is applied

    mutating func granted(_ lease: Int64, seconds given: Int64, at now: Int64) {
        seconds[lease] = given
        if isLeading { startFullTimer(lease, seconds: given, from: now) }
    }

    mutating func revoked(_ leases: [Int64]) {
        for lease in leases {
            seconds[lease] = nil
            checkpoint.deadlines[lease] = nil
            timers[lease] = nil
            withoutCheckpoint.remove(lease)
        }
        // Nothing can be taken from the middle of a heap, and a lease may have had years left.
        if order.count > 2 * timers.count + Self.leftBehindMax {
            order = Heap(timers.map { End(at: $0.value.place, lease: $0.key) })
        }
    }

    mutating func checkpointed(_ change: LeaseCheckpoint) { checkpoint.apply(change) }

    /// Everything up to `index` is applied, including revokes that were refused.
    mutating func noteApplied(upTo index: Index) {
        if !pendingRevokes.isEmpty { pendingRevokes = pendingRevokes.filter { $0.value > index } }
    }

    /// A snapshot has taken the place of everything.
    mutating func replace(_ leases: [(id: Int64, seconds: Int64)], checkpoint: LeaseCheckpoint) {
        let pending = pendingRevokes
        self = LeaseDesk(leases, checkpoint: checkpoint)
        pendingRevokes = pending
    }

    // MARK: Leadership

    /// Starts the timers. Every entry of earlier terms must have been reported as applied.
    ///
    /// - Parameter grace: extra time for clients to find the new leader. The lease clock runs during it, so repeated leader
    ///   changes cannot keep a lease with a checkpoint alive.
    mutating func lead(at now: Int64, grace: Int64) {
        guard !isLeading else { return }
        leadership = Leadership(since: now, clock: checkpoint.clock, nextCheckpoint: now)
        for (lease, given) in seconds {
            guard let deadline = checkpoint.deadlines[lease] else {
                startFullTimer(lease, seconds: given, from: saturatingSum(now, grace))
                continue
            }
            let left = deadline > checkpoint.clock ? deadline &- checkpoint.clock : 0
            let end = saturatingSum(now, saturatingProduct(left, Self.millisecond))
            startTimer(lease, promisedEnd: end, end: left > 0 ? saturatingSum(end, grace) : end)
        }
    }

    /// Gives every lease its full time to live again, after a period in which this leader refused renewals.
    mutating func extendAll(from now: Int64) {
        for (lease, given) in seconds {
            if let end = timers[lease]?.end { timers[lease]?.end = max(end, Self.end(given, from: now)) }
        }
    }

    mutating func stopLeading() {
        leadership = nil
        timers = [:]
        order = Heap()
        withoutCheckpoint = []
        pendingRevokes = [:]
    }

    /// This member, as the leader, has appended `command` to its log.
    mutating func noteAppended(_ command: RevisionCommand, at index: Index) {
        switch command {
        case .revoke(let leases, _):
            for lease in leases { pendingRevokes[lease] = index }
        case .checkpoint(let change):
            for (lease, deadline) in change.deadlines where timers[lease] != nil {
                if deadline == LeaseCheckpoint.reset {
                    withoutCheckpoint.insert(lease)
                    timers[lease]?.resetIndex = index
                } else {
                    withoutCheckpoint.remove(lease)
                }
            }
        case .operation, .compact, .grant: break
        }
    }

    private mutating func startFullTimer(_ lease: Int64, seconds given: Int64, from start: Int64) {
        let end = Self.end(given, from: start)
        startTimer(lease, promisedEnd: end, end: end)
        withoutCheckpoint.insert(lease)
    }

    private mutating func startTimer(_ lease: Int64, promisedEnd: Int64, end: Int64) {
        timers[lease] = Timer(promisedEnd: promisedEnd, end: end, place: end)
        order.insert(End(at: end, lease: lease))
    }

    private static func end(_ seconds: Int64, from start: Int64) -> Int64 {
        saturatingSum(start, saturatingProduct(seconds, second))
    }

    // MARK: Renewal and time to live

    /// Defers the expiry of a lease while its renewal is confirmed. If it returns true, `finishRenewal` must follow.
    ///
    /// - Returns: false if the lease has no timer here or its time is over.
    mutating func beginRenewal(_ lease: Int64, at now: Int64) -> Bool {
        guard let given = seconds[lease], var timer = timers[lease], timer.end > now else { return false }
        timer.end = max(timer.end, Self.end(given, from: now))
        timer.renewals += 1
        timers[lease] = timer
        return true
    }

    /// The entry that must go into the log before the lease can be renewed; nil if it has no checkpoint.
    func checkpointReset(of lease: Int64, at now: Int64) -> LeaseCheckpoint? {
        guard let leadership, timers[lease] != nil, pendingRevokes[lease] == nil else { return nil }
        guard !withoutCheckpoint.contains(lease) else { return nil }
        return LeaseCheckpoint(clock: leadership.clock(at: now), deadlines: [lease: LeaseCheckpoint.reset])
    }

    /// The index that must be committed before the lease can be renewed.
    func resetIndex(of lease: Int64) -> Index { timers[lease]?.resetIndex ?? 0 }

    /// Ends what `beginRenewal` began.
    ///
    /// - Parameter committed: the commit index, if a quorum has confirmed the leadership since `beginRenewal`; else nil.
    /// - Returns: the answer for the client; nil if the renewal must not be acknowledged.
    mutating func finishRenewal(_ lease: Int64, at now: Int64, committed: Index?) -> LeaseTime? {
        guard let given = seconds[lease], var timer = timers[lease] else { return nil }
        defer { timers[lease] = timer }
        timer.renewals = max(0, timer.renewals - 1)
        guard let committed, timer.end > now, pendingRevokes[lease] == nil else { return nil }
        // The next leader would end the lease at the deadline of a checkpoint whose reset is lost.
        guard withoutCheckpoint.contains(lease), timer.resetIndex <= committed else { return nil }
        timer.promisedEnd = max(timer.promisedEnd, Self.end(given, from: now))
        timer.end = max(timer.end, timer.promisedEnd)
        return LeaseTime(grantedSeconds: given, leftSeconds: given)
    }

    /// Nil if the lease has no timer here, or a revoke of it waits to be applied.
    func time(_ lease: Int64, at now: Int64) -> LeaseTime? {
        guard let given = seconds[lease], let timer = timers[lease], pendingRevokes[lease] == nil else { return nil }
        return LeaseTime(grantedSeconds: given, leftSeconds: max(0, (timer.promisedEnd - now) / Self.second))
    }

    // MARK: Checkpoints and expiry

    /// The periodic checkpoint, if one is due: the lease clock, and deadlines for the leases that have none.
    mutating func takeCheckpoint(at now: Int64) -> LeaseCheckpoint? {
        guard let current = leadership, now >= current.nextCheckpoint, !timers.isEmpty else { return nil }
        leadership?.nextCheckpoint = saturatingSum(now, Self.checkpointInterval)
        var change = LeaseCheckpoint(clock: current.clock(at: now))
        for lease in withoutCheckpoint where change.deadlines.count < Self.deadlinesPerCheckpointMax {
            // After a pending revoke the id may be granted again, and the deadline would then apply to the new lease.
            guard let timer = timers[lease], timer.renewals == 0, pendingRevokes[lease] == nil else { continue }
            change.deadlines[lease] = saturatingSum(current.clock(at: timer.promisedEnd), 1)
        }
        return change
    }

    /// Some lease may be over: worth asking a majority whether this member still leads.
    func hasDue(at now: Int64) -> Bool { order.min.map { $0.at <= now } ?? false }

    /// Leases that are over and to be ended now; each again only after a while.
    ///
    /// Leases with a pending revoke are left out: after a revoke and a grant of the same id, an expiry ends the new lease.
    mutating func takeDue(at now: Int64, countMax: Int) -> [Int64] {
        var due: [Int64] = []
        while due.count < countMax, let first = order.min, first.at <= now {
            _ = order.popMin()
            guard let timer = timers[first.lease], timer.place == first.at else { continue }
            if timer.end <= now, pendingRevokes[first.lease] == nil { due.append(first.lease) }
            let place = timer.end <= now ? now + Self.againAfter : timer.end
            timers[first.lease]?.place = place
            order.insert(End(at: place, lease: first.lease))
        }
        return due
    }
}

private func saturatingSum(_ left: Int64, _ right: Int64) -> Int64 {
    let sum = left.addingReportingOverflow(right)
    return sum.overflow ? .max : sum.partialValue
}

/// Zero for a negative `count`.
private func saturatingProduct(_ count: Int64, _ unit: Int64) -> Int64 {
    let product = max(0, count).multipliedReportingOverflow(by: unit)
    return product.overflow ? .max : product.partialValue
}
