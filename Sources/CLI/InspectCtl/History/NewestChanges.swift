import History

/// Finds where the newest changes of a selection begin. The history can be read only forwards, so this counts them in
/// growing ranges from the end.
struct NewestChanges {
    /// Counting this many more is cheaper than another query.
    private static let slack: Int = 100

    private let history: any HistorySource
    private let keys: KeySelection
    private let filter: ChangeFilter
    private let namesStart: Bool

    /// - Parameter namesStart: Whether the ranges begin at a moment that the user has given.
    init(_ history: any HistorySource, keys: KeySelection, filter: ChangeFilter, namesStart: Bool) {
        self.history = history
        self.keys = keys
        self.filter = filter
        self.namesStart = namesStart
    }

    /// Returns nil if the ranges have fewer changes.
    ///
    /// - Parameter ranges: Log indexes in ascending order.
    func start(ofLast wanted: Int, in ranges: [(start: UInt64, end: UInt64)]) async throws -> ChangeCursor? {
        var missing: Int = wanted
        for range in ranges.reversed() {
            var end: UInt64 = range.end
            var entries: UInt64 = UInt64(missing)
            while end > range.start {
                let start: UInt64 = end - min(entries, end - range.start)
                // A single entry cannot be divided.
                let limit: Int = end - start == 1 ? .max : Int(clamping: 2 * Int128(missing) + Int128(Self.slack))
                let found: Int = try await count(after: start, upTo: end, limit: limit)
                if found == limit {
                    entries = max((end - start) / 8, 1)
                    continue
                }
                if found >= missing { return ChangeCursor(after: start, skip: found - missing) }
                missing -= found
                entries = UInt64(clamping: 2 * UInt128(end - start))
                end = start
            }
        }
        return nil
    }

    /// Stops counting at `limit`.
    func count(after start: UInt64, upTo end: UInt64, limit: Int) async throws -> Int {
        if !namesStart { history.listFromEarliest() }
        try await history.require(after: start, upTo: end)
        var count: Int = 0
        try await history.visitChanges(
            of: keys, matching: filter, after: start, upTo: end, pageSize: filter.isEmpty ? limit : nil
        ) { _ in
            count += 1
            return count < limit
        }
        return count
    }
}
