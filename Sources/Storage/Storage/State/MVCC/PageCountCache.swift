import MVCC

/// Caches the number of keys that remain after each page of a paginated range.
///
/// Clients list with a limit, continue after the last key at the same revision, and get the remaining count with each page.
/// Recounting for every page would be quadratic in the length of the list.
///
/// Only requests that name their revision are cached. A named revision is complete and never changes, so no entry is ever
/// invalidated. The latest state is not cached: inside a transaction it changes without getting a new revision.
struct PageCountCache {
    private struct Page {
        let range: KeyRange
        let revision: Int64
        let count: Int64
    }

    /// The expected next page of each recent list.
    private var pages: [Page] = []
    private static let maxPages = 64
    /// The page that was last returned and is not counted yet.
    private var lastPage: (range: KeyRange, revision: Int64, count: Int, last: [UInt8])?

    mutating func recordPage(_ range: KeyRange, at revision: Int64, count: Int, last: [UInt8]) {
        // A single key has no next page.
        if range.end != .single { lastPage = (range, revision, count, last) }
    }

    mutating func recordCount(_ range: KeyRange, at revision: Int64, _ count: Int64) {
        guard let page = lastPage, page.revision == revision, page.range == range else { return }
        lastPage = nil
        if pages.count == PageCountCache.maxPages { pages.removeFirst() }
        // The successor of a key is that key plus a zero byte.
        pages.append(Page(range: KeyRange(page.last + [0], range.end), revision: revision, count: count - Int64(page.count)))
    }

    mutating func count(of range: KeyRange, at revision: Int64) -> Int64? {
        guard let index = pages.lastIndex(where: { $0.revision == revision && $0.range == range }) else { return nil }
        // The list has advanced, so one entry per list is enough.
        let count = pages.remove(at: index).count
        // Cache the count of the following page, which will be requested next.
        recordCount(range, at: revision, count)
        return count
    }
}
