import HeapModule

/// Which leases are there, and whose time is over?
///
/// That a lease is there, and how long it lives, is applied from the log like everything else. When it ends is known to the leader alone, and only in
/// memory: whoever comes to lead gives each lease its whole time anew, so a change of the leader ends none too early (spec v3.md §5). An end is an
/// entry, proposed only by a leader that a majority has just confirmed.
struct LeaseDesk {
    /// Seconds to live, by id; as applied here.
    private var seconds: [Int64: Int64]
    /// Steady nanoseconds at which each is over; empty unless this member leads.
    private var ends: [Int64: Int64] = [:]
    /// Each lease, maybe with an end that was put off since; and what revoked ones have left behind.
    private var order = Heap<End>()
    /// The time of the one entry in `order` that counts, by id: an id may be granted again.
    private var places: [Int64: Int64] = [:]
    private(set) var isLeading = false

    private struct End: Comparable {
        var at: Int64
        var lease: Int64

        static func < (left: End, right: End) -> Bool { (left.at, left.lease) < (right.at, right.lease) }
    }

    /// An end that was proposed is proposed again after this time, if the lease is still there.
    private static let againAfter: Int64 = 3_000_000_000
    /// So few entries of revoked leases are not worth a new heap.
    private static let leftBehindMax = 1024

    init(_ leases: [(id: Int64, seconds: Int64)]) {
        seconds = Dictionary(leases.map { ($0.id, $0.seconds) }) { first, _ in first }
    }

    /// Those that end first come first, where that is known; else ordered by id.
    var ids: [Int64] { seconds.keys.map { End(at: ends[$0] ?? .max, lease: $0) }.sorted().map(\.lease) }

    /// Entries that are kept for finding ends, those of revoked leases too.
    var orderCount: Int { order.count }

    // MARK: What is applied

    mutating func granted(_ lease: Int64, seconds given: Int64, at now: Int64) {
        seconds[lease] = given
        if isLeading { begin(lease, given, at: now) }
    }

    mutating func revoked(_ leases: [Int64]) {
        for lease in leases {
            seconds[lease] = nil
            ends[lease] = nil
            places[lease] = nil
        }
        // Nothing can be taken from the middle of a heap, and a lease may have had years left.
        if order.count > 2 * places.count + Self.leftBehindMax { order = Heap(places.map { End(at: $0.value, lease: $0.key) }) }
    }

    /// A snapshot has taken the place of everything.
    mutating func replace(_ leases: [(id: Int64, seconds: Int64)]) { self = LeaseDesk(leases) }

    // MARK: Time

    /// This member leads in full: everything that was ever acknowledged is applied.
    ///
    /// - Parameter grace: nanoseconds that each lease gets on top, for what its client has heard of the change.
    mutating func lead(at now: Int64, grace: Int64) {
        guard !isLeading else { return }
        isLeading = true
        for (lease, given) in seconds { begin(lease, given, at: now, grace: grace) }
    }

    mutating func stopLeading() {
        guard isLeading else { return }
        isLeading = false
        ends = [:]
        places = [:]
        order = Heap()
    }

    private mutating func begin(_ lease: Int64, _ given: Int64, at now: Int64, grace: Int64 = 0) {
        let end = Self.end(given, from: now, grace)
        let isNew = ends.updateValue(end, forKey: lease) == nil
        if isNew { place(lease, at: end) }
    }

    private mutating func place(_ lease: Int64, at time: Int64) {
        places[lease] = time
        order.insert(End(at: time, lease: lease))
    }

    private static func end(_ seconds: Int64, from now: Int64, _ grace: Int64 = 0) -> Int64 {
        let length = seconds.multipliedReportingOverflow(by: 1_000_000_000)
        let end = (length.overflow ? Int64.max : length.partialValue).addingReportingOverflow(now + grace)
        return end.overflow ? .max : end.partialValue
    }

    /// Its time begins anew. Nil: there is no such lease, or its time is over.
    mutating func renew(_ lease: Int64, at now: Int64) -> LeaseTime? {
        guard let given = seconds[lease], let end = ends[lease], end > now else { return nil }
        ends[lease] = max(end, Self.end(given, from: now))
        return LeaseTime(grantedSeconds: given, leftSeconds: given)
    }

    func time(_ lease: Int64, at now: Int64) -> LeaseTime? {
        guard let given = seconds[lease], let end = ends[lease] else { return nil }
        return LeaseTime(grantedSeconds: given, leftSeconds: max(0, (end - now) / 1_000_000_000))
    }

    /// Some lease may be over: worth asking a majority whether this member still leads.
    func hasDue(at now: Int64) -> Bool { order.min.map { $0.at <= now } ?? false }

    /// Leases that are over and to be ended now; each again only after a while.
    mutating func takeDue(at now: Int64, countMax: Int) -> [Int64] {
        var due: [Int64] = []
        while due.count < countMax, let first = order.min, first.at <= now {
            _ = order.popMin()
            guard places[first.lease] == first.at, let end = ends[first.lease] else { continue }
            if end <= now { due.append(first.lease) }
            place(first.lease, at: end <= now ? now + Self.againAfter : end)
        }
        return due
    }
}
