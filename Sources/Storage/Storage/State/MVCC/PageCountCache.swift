import MVCC

/// Caches the number of keys that remain after each page of a paginated range.
///
/// Clients list with a limit, continue after the last key at the same revision, and get the remaining count with each page.
/// Recounting for every page would be quadratic in the length of the list.
///
/// Only reads outside the log use it. Their revision is complete and never changes, so no entry is ever invalidated.
struct PageCountCache {
    private struct Page {
        let range: KeyRange
        let revision: Int64
        let count: Int64
    }

    /// The expected next page of each recent list.
    private var pages: [Page] = []
    private static let maxPages = 256
    private static let maxKeyBytes = 16 << 10

    mutating func record(_ count: Int64, of range: KeyRange, at revision: Int64) {
        guard range.start.count + range.rangeEnd.count <= PageCountCache.maxKeyBytes else { return }
        if pages.count == PageCountCache.maxPages { pages.removeFirst() }
        pages.append(Page(range: range, revision: revision, count: count))
    }

    /// Removes the entry, because its list advances.
    mutating func take(_ range: KeyRange, at revision: Int64) -> Int64? {
        pages.lastIndex { $0.revision == revision && $0.range == range }.map { pages.remove(at: $0).count }
    }
}
