import Codec
import HeapModule
import MVCC
import Raft

/// Returns the IDs of the leases at one moment, ordered by expiry time on the leader and by ID elsewhere. It sorts
/// them, so it is called off the replica's loop.
package typealias LeaseList = @Sendable () -> [Int64]

/// The applied leases and, on the leader, their timers.
///
/// The existence of a lease is replicated through the log, but only the leader knows when it expires. As in etcd, a new
/// leader grants each lease its full TTL again, or the remainder from its checkpoint, so a leader change never expires
/// a lease early. An expiry is a log entry, proposed only by a leader that a quorum has just confirmed.
///
/// The leader also tracks its own log ahead of apply (`recordAppended`), because a follower may already have applied
/// and acknowledged those entries. Times of type `Int64` are on the lease clock (`LeaseCheckpoint`).
struct Lessor {
    private struct Due: Comparable {
        let at: MonotonicTime
        let id: Int64

        static func < (left: Due, right: Due) -> Bool { (left.at, left.id) < (right.at, right.id) }
    }

    /// The leases as applied on this member.
    private(set) var applied: LeaseTable
    /// Nil unless this member leads and has applied the first entry of its term.
    private var leadership: Leadership?
    /// Filled in slices after an election. Until then, `Leadership.timer` gives the missing ones.
    private var timers = LeaseMap<Timer>()
    /// One entry per lease, whose time may predate a renewal, plus stale entries of revoked leases.
    private var expiryHeap = Heap<Due>()
    /// The leases that `expiryHeap` has yet to receive.
    private var unqueued: FlattenSequence<[[(id: Int64, value: LeaseTable.Lease)]]>.Iterator?
    /// Leases that have no checkpoint at the end of the leader's log.
    private var withoutCheckpoint = LeaseMap<Void>()
    /// The index of the last revoke or expiry of each lease that is in the leader's log and not yet applied.
    private var pendingRevokes: [Int64: Index] = [:]

    private struct Leadership {
        let since: MonotonicTime
        /// The lease clock at `since`.
        let clock: Int64
        let grace: Int64
        var nextCheckpoint: MonotonicTime
        /// The time from which every lease has at least its full TTL.
        var extendedAt: MonotonicTime?

        /// The lease's present timer, given the one that is stored for it.
        func timer(of lease: LeaseTable.Lease, stored: Timer?) -> Timer {
            var timer = stored ?? firstTimer(of: lease)
            if let extendedAt { timer.end = max(timer.end, Lessor.end(lease.seconds, from: extendedAt)) }
            return timer
        }

        private func firstTimer(of lease: LeaseTable.Lease) -> Timer {
            if lease.deadline == LeaseCheckpoint.reset {
                let end = Lessor.end(lease.seconds, from: saturatingSum(since, grace))
                return Timer(promisedEnd: end, end: end, heapTime: end)
            }
            let remaining = lease.deadline > clock ? lease.deadline &- clock : 0
            let promisedEnd = saturatingSum(since, saturatingProduct(remaining, Lessor.millisecond))
            let end = remaining > 0 ? saturatingSum(promisedEnd, grace) : promisedEnd
            return Timer(promisedEnd: promisedEnd, end: end, heapTime: end)
        }

        /// The lease clock at `time`, rounded down.
        func clock(at time: MonotonicTime) -> Int64 { saturatingSum(clock, max(0, time - since) / Lessor.millisecond) }
    }

    private struct Timer {
        /// The end that clients were promised. Time-to-live calls report it and checkpoints record it.
        var promisedEnd: MonotonicTime
        /// The time of expiry: `promisedEnd`, or later during a grace period and after a renewal that was not
        /// acknowledged.
        var end: MonotonicTime
        /// The time of this lease's valid entry in `expiryHeap`. Other entries may exist, because an ID can be granted
        /// again.
        var heapTime: MonotonicTime
        /// The index of the entry that last reset the checkpoint.
        var resetIndex: Index = 0
        /// Renewals between `beginRenewal` and `finishRenewal`. A new checkpoint meanwhile would make them start over.
        var renewals = 0
    }

    private static let millisecond: Int64 = 1_000_000
    private static let second: Int64 = 1_000_000_000
    /// An expiry is proposed again after this interval if the lease still exists.
    private static let expiryRetryInterval = 3 * second
    /// A leader change extends a lease by about this much. It is well below the shortest time to live at default
    /// settings, 2 s.
    private static let checkpointInterval = 400 * millisecond
    /// Keeps a checkpoint entry below 200 KB; further leases go into the next one.
    private static let maxDeadlinesPerCheckpoint = 5000
    /// Up to this many stale entries do not justify rebuilding the heap.
    private static let maxStaleHeapEntries = 1024

    init(_ leases: LeaseTable) { applied = leases }

    var isLeading: Bool { leadership != nil }

    var list: LeaseList {
        { [applied, timers, leadership] in
            applied.byID.elements.map {
                Due(at: leadership?.timer(of: $0.value, stored: timers[$0.id]).end ?? .zero, id: $0.id)
            }
            .sorted().map(\.id)
        }
    }

    private func timer(of id: Int64) -> Timer? { applied[id].flatMap { leadership?.timer(of: $0, stored: timers[id]) } }

    /// Stores the lease's timer, which must precede any change of its checkpoint by this leader.
    private mutating func startTimer(of id: Int64) -> Timer? {
        guard let timer = timer(of: id) else { return nil }
        if timers[id] == nil, applied[id]?.deadline == LeaseCheckpoint.reset { withoutCheckpoint[id] = () }
        timers[id] = timer
        return timer
    }

    func contains(_ lease: Int64) -> Bool { applied[lease] != nil }

    /// The number of heap entries, including those of revoked leases.
    var heapCount: Int { expiryHeap.count }

    func checkInvariants() throws(BrokenInvariant) {
        try require(isLeading || timers.isEmpty && expiryHeap.isEmpty, "only a leader has lease timers")
        guard isLeading, unqueued == nil else { return }
        try require(timers.count == applied.byID.count, "each lease has a timer")
        guard expiryHeap.count + timers.count <= 2 * BrokenInvariant.maxCheckedCount else { return }
        for (id, timer) in timers.elements {
            try require(contains(id) && timer.promisedEnd <= timer.end, "no lease expires before its promised end")
            try require(
                expiryHeap.unordered.contains(Due(at: timer.heapTime, id: id)), "each lease is queued for its expiry")
        }
    }

    // MARK: Applied entries

    mutating func granted(_ lease: Int64, seconds ttl: Int64, at now: MonotonicTime) {
        applied[lease] = LeaseTable.Lease(seconds: ttl)
        guard isLeading else { return }
        let end = Self.end(ttl, from: now)
        timers[lease] = Timer(promisedEnd: end, end: end, heapTime: end)
        expiryHeap.insert(Due(at: end, id: lease))
        withoutCheckpoint[lease] = ()
    }

    mutating func revoked(_ leases: [Int64]) {
        for lease in leases {
            applied[lease] = nil
            timers[lease] = nil
            withoutCheckpoint[lease] = nil
        }
        // A heap cannot remove an arbitrary entry, and a revoked lease may have had years left, so rebuild it.
        if expiryHeap.count > 2 * timers.count + Self.maxStaleHeapEntries { rebuildHeap() }
    }

    private mutating func rebuildHeap() {
        expiryHeap = Heap()
        unqueued = applied.byID.elements.makeIterator()
        _ = fillHeap()
    }

    /// Adds one `WorkSlice` of leases to a heap that is being rebuilt. Returns whether more may be left.
    mutating func fillHeap() -> Bool {
        for _ in 0..<WorkSlice.count {
            guard let id = unqueued?.next()?.id else {
                unqueued = nil
                return false
            }
            if let timer = startTimer(of: id) { expiryHeap.insert(Due(at: timer.heapTime, id: id)) }
        }
        return true
    }

    mutating func checkpointed(_ change: LeaseCheckpoint) { applied.apply(change) }

    /// Records that all entries up to `index` are applied, including rejected revokes.
    mutating func recordApplied(upTo index: Index) {
        if !pendingRevokes.isEmpty { pendingRevokes = pendingRevokes.filter { $0.value > index } }
    }

    /// Replaces all leases with those of an installed snapshot.
    mutating func replace(_ leases: LeaseTable) {
        let pending = pendingRevokes
        self = Lessor(leases)
        pendingRevokes = pending
    }

    // MARK: Leadership

    /// Starts the timers. Every entry of earlier terms must have been reported as applied.
    ///
    /// - Parameter grace: extra time for clients to find the new leader. The lease clock runs during it, so repeated
    ///   leader changes cannot keep a lease with a checkpoint alive.
    mutating func startLeading(at now: MonotonicTime, grace: Int64) {
        guard !isLeading else { return }
        leadership = Leadership(since: now, clock: applied.clock, grace: grace, nextCheckpoint: now)
        rebuildHeap()
    }

    /// Gives every lease its full TTL again, after a period in which this leader rejected renewals.
    mutating func extendAll(from now: MonotonicTime) { leadership?.extendedAt = now }

    mutating func stopLeading() {
        leadership = nil
        timers = LeaseMap()
        expiryHeap = Heap()
        unqueued = nil
        withoutCheckpoint = LeaseMap()
        pendingRevokes = [:]
    }

    /// Records that this member, as the leader, has appended `command` to its log.
    mutating func recordAppended(_ command: MVCCCommand, at index: Index) {
        switch command {
        case .revoke(let leases, _):
            for lease in leases { pendingRevokes[lease] = index }
        case .checkpoint(let change):
            for (lease, deadline) in change.deadlines where timers[lease] != nil {
                if deadline == LeaseCheckpoint.reset {
                    withoutCheckpoint[lease] = ()
                    timers[lease]?.resetIndex = index
                } else {
                    withoutCheckpoint[lease] = nil
                }
            }
        case .operation, .compact, .grant, .forget: break
        }
    }

    private static func end(_ seconds: Int64, from start: MonotonicTime) -> MonotonicTime {
        saturatingSum(start, saturatingProduct(seconds, second))
    }

    // MARK: Renewal and time to live

    /// Defers the expiry of a lease while its renewal is confirmed. If it returns true, `finishRenewal` must follow.
    ///
    /// - Returns: false if the lease has no timer here or its time is over.
    mutating func beginRenewal(_ lease: Int64, at now: MonotonicTime) -> Bool {
        guard let ttl = applied[lease]?.seconds, var timer = startTimer(of: lease), timer.end > now else {
            return false
        }
        timer.end = max(timer.end, Self.end(ttl, from: now))
        timer.renewals += 1
        timers[lease] = timer
        return true
    }

    /// The entry that must go into the log before the lease can be renewed; nil if it has no checkpoint.
    func checkpointReset(of lease: Int64, at now: MonotonicTime) -> LeaseCheckpoint? {
        guard let leadership, timers[lease] != nil, pendingRevokes[lease] == nil else { return nil }
        guard withoutCheckpoint[lease] == nil else { return nil }
        return LeaseCheckpoint(clock: leadership.clock(at: now), deadlines: [lease: LeaseCheckpoint.reset])
    }

    /// The index that must be committed before the lease can be renewed.
    func resetIndex(of lease: Int64) -> Index { timers[lease]?.resetIndex ?? 0 }

    /// Completes a renewal that `beginRenewal` started.
    ///
    /// - Parameter committed: The commit index if a quorum has confirmed the leadership since `beginRenewal`, otherwise
    ///   nil.
    /// - Returns: The response for the client, or nil if the renewal must not be acknowledged.
    mutating func finishRenewal(_ lease: Int64, at now: MonotonicTime, committed: Index?) -> LeaseTime? {
        guard let ttl = applied[lease]?.seconds, var timer = startTimer(of: lease) else { return nil }
        defer { timers[lease] = timer }
        timer.renewals = max(0, timer.renewals - 1)
        guard let committed, timer.end > now, pendingRevokes[lease] == nil else { return nil }
        // The next leader would end the lease at the deadline of a checkpoint whose reset is lost.
        guard withoutCheckpoint[lease] != nil, timer.resetIndex <= committed else { return nil }
        timer.promisedEnd = max(timer.promisedEnd, Self.end(ttl, from: now))
        timer.end = max(timer.end, timer.promisedEnd)
        return LeaseTime(grantedSeconds: ttl, remainingSeconds: ttl)
    }

    /// Nil if the lease has no timer here, or a revoke of it waits to be applied.
    func time(_ lease: Int64, at now: MonotonicTime) -> LeaseTime? {
        guard let ttl = applied[lease]?.seconds, let timer = timer(of: lease), pendingRevokes[lease] == nil else {
            return nil
        }
        return LeaseTime(grantedSeconds: ttl, remainingSeconds: max(0, (timer.promisedEnd - now) / Self.second))
    }

    // MARK: Checkpoints and expiry

    /// The periodic checkpoint, if one is due: the lease clock, and deadlines for the leases that have none.
    mutating func takeCheckpoint(at now: MonotonicTime) -> LeaseCheckpoint? {
        guard let current = leadership, now >= current.nextCheckpoint, !timers.isEmpty else { return nil }
        leadership?.nextCheckpoint = saturatingSum(now, Self.checkpointInterval)
        var change = LeaseCheckpoint(clock: current.clock(at: now))
        for (lease, _) in withoutCheckpoint.elements {
            guard change.deadlines.count < Self.maxDeadlinesPerCheckpoint else { break }
            // After a pending revoke the id may be granted again, and the deadline would then apply to the new lease.
            guard let timer = timers[lease], timer.renewals == 0, pendingRevokes[lease] == nil else { continue }
            change.deadlines[lease] = saturatingSum(current.clock(at: timer.promisedEnd), 1)
        }
        return change
    }

    /// Whether a lease may have expired, which justifies confirming the leadership with a quorum.
    func hasExpired(at now: MonotonicTime) -> Bool { expiryHeap.min.map { $0.at <= now } ?? false }

    /// Returns the leases whose expiry should be proposed now. A lease is returned again only after
    /// `expiryRetryInterval`.
    ///
    /// Leases with a pending revoke are skipped: after a revoke and a grant of the same ID, the expiry would end the
    /// new lease.
    mutating func takeExpired(at now: MonotonicTime, maxCount: Int) -> [Int64] {
        var due: [Int64] = []
        // Any number of renewed leases may come first.
        for _ in 0..<WorkSlice.count {
            guard due.count < maxCount, let first = expiryHeap.min, first.at <= now else { break }
            _ = expiryHeap.popMin()
            guard let timer = timer(of: first.id), timer.heapTime == first.at else { continue }
            if timer.end <= now, pendingRevokes[first.id] == nil { due.append(first.id) }
            let heapTime = timer.end <= now ? now + Self.expiryRetryInterval : timer.end
            timers[first.id]?.heapTime = heapTime
            expiryHeap.insert(Due(at: heapTime, id: first.id))
        }
        return due
    }
}

private func saturatingSum(_ left: Int64, _ right: Int64) -> Int64 { Int64(clamping: Int128(left) + Int128(right)) }

private func saturatingSum(_ time: MonotonicTime, _ duration: Int64) -> MonotonicTime {
    MonotonicTime(saturatingSum(time.nanoseconds, duration))
}

/// Zero for a negative `count`.
private func saturatingProduct(_ count: Int64, _ unit: Int64) -> Int64 {
    let product = max(0, count).multipliedReportingOverflow(by: unit)
    return product.overflow ? .max : product.partialValue
}
