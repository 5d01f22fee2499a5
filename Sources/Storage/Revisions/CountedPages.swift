import Revisions

/// How many keys are left behind the pages of lists that are being read.
///
/// Clients list with a limit, go on behind the last key at the same revision, and want to know each time how many there are left. Counted anew for each page,
/// a list of many pages would cost the square of its length.
///
/// Only requests that name their revision are cached. A named revision is complete and never changes, so no entry is ever
/// invalidated. The newest state is not cached: inside a transaction it changes without getting a new revision.
struct CountedPages {
    private struct Page {
        let range: KeyRange
        let revision: Int64
        let count: Int64
    }

    /// The last ones, for so many lists at a time.
    private var pages: [Page] = []
    private static let pagesMax = 64
    /// A page that was given out and is not counted yet.
    private var listed: (range: KeyRange, revision: Int64, count: Int, last: [UInt8])?

    mutating func noteListed(_ range: KeyRange, at revision: Int64, count: Int, last: [UInt8]) {
        // A single key has no next page.
        if range.end != .single { listed = (range, revision, count, last) }
    }

    mutating func noteCounted(_ range: KeyRange, at revision: Int64, _ count: Int64) {
        guard let page = listed, page.revision == revision, page.range == range else { return }
        listed = nil
        if pages.count == CountedPages.pagesMax { pages.removeFirst() }
        // The next key after a key is the one with a zero byte more.
        pages.append(Page(range: KeyRange(page.last + [0], range.end), revision: revision, count: count - Int64(page.count)))
    }

    mutating func count(of range: KeyRange, at revision: Int64) -> Int64? {
        guard let place = pages.lastIndex(where: { $0.revision == revision && $0.range == range }) else { return nil }
        // The list has gone on: however many pages it has, one place is enough.
        let count = pages.remove(at: place).count
        // It is the next page that is asked for next.
        noteCounted(range, at: revision, count)
        return count
    }
}
