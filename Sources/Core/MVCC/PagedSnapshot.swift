/// A read-only view of the store at one revision, fetched one page at a time so that a long scan does not block other requests.
package final class PagedSnapshot<Interruption: Error>: MVCCTable {
    package typealias Failure = Interruption

    package enum Query: Sendable {
        case states(KeyRange, RangeLimit, withValues: Bool)
        case count(KeyRange)
    }

    package enum Page: Sendable {
        case states([KeyValue])
        /// `next` is the key to continue from, or nil if the count is complete.
        case count(Int64, next: [UInt8]?)
    }

    private let revision: Int64
    private let fetchPage: (Query, _ revision: Int64) throws(Interruption) -> Page

    private let pageLimit: RangeLimit

    /// - Parameters:
    ///   - pageLimit: The maximum size of one page.
    ///   - fetchPage: Returns the page for a query; its case must match that of the query.
    package init(
        at revision: Int64, pageLimit: RangeLimit = RangeLimit(keys: 1000, bytes: 1 << 20),
        _ fetchPage: @escaping (Query, _ revision: Int64) throws(Interruption) -> Page
    ) {
        self.revision = revision
        self.pageLimit = pageLimit
        self.fetchPage = fetchPage
    }

    package func state(of key: [UInt8], at revision: Int64?, withValue: Bool) throws(Interruption) -> KeyValue? {
        try states(in: KeyRange(key), at: revision, limit: .none, withValues: withValue).first
    }

    package func states(in range: KeyRange, at revision: Int64?, limit: RangeLimit, withValues: Bool) throws(Interruption)
        -> [KeyValue]
    {
        var (range, remaining, found) = (range, limit, [KeyValue]())
        while !remaining.isExhausted {
            let pageLimit = RangeLimit(keys: min(remaining.keys, pageLimit.keys), bytes: min(remaining.bytes, pageLimit.bytes))
            guard
                case .states(let states) = try fetchPage(
                    .states(range, pageLimit, withValues: withValues), revision ?? self.revision)
            else { break }
            for state in states { remaining.subtract(state) }
            found += states
            guard let last = states.last, pageLimit.isExhausted(by: states), range.end != .single else { break }
            range.start = last.key + [0]
        }
        return found
    }

    package func count(in range: KeyRange, at revision: Int64?) throws(Interruption) -> Int64 {
        var (range, sum) = (range, Int64(0))
        while case .count(let count, let next) = try fetchPage(.count(range), revision ?? self.revision) {
            sum += count
            guard let next else { break }
            range.start = next
        }
        return sum
    }

    // Unreachable from client input: only log entries write, and they are applied to a writable table.
    package func put(_: KeyValue, over _: KeyValue?) { preconditionFailure("PagedSnapshot is read-only") }
    package func delete(_: KeyValue, at _: Int64) { preconditionFailure("PagedSnapshot is read-only") }
    package func compact(to _: Int64) { preconditionFailure("PagedSnapshot is read-only") }
    package func grantedTTL(ofLease _: Int64) -> Int64? { nil }
    package func keys(ofLease _: Int64) -> [[UInt8]] { [] }
    package func grant(lease _: Int64, seconds _: Int64) { preconditionFailure("PagedSnapshot is read-only") }
    package func recordCheckpoint(_: LeaseCheckpoint) { preconditionFailure("PagedSnapshot is read-only") }
    package func remove(lease _: Int64) { preconditionFailure("PagedSnapshot is read-only") }
}
