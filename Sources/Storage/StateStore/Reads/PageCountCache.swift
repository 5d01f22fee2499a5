import MVCC
import Synchronization

/// Caches the number of keys that remain after each page of a paginated range.
///
/// Clients list with a limit, continue after the last key at the same revision, and get the remaining count with each page.
/// Recounting for every page would be quadratic in the length of the list.
///
/// The count at a revision never changes, so no entry is invalidated. A miss only costs a count.
final class PageCountCache: Sendable {
    private struct Page: Hashable {
        let range: KeyRange
        let revision: Int64
    }

    private let generations = Mutex((young: [Page: Int64](), old: [Page: Int64](), youngBytes: 0))
    /// About 10,000 lists.
    private static let generationBytes = 2 << 20

    func record(_ count: Int64, of range: KeyRange, at revision: Int64) {
        generations.withLock {
            if $0.youngBytes > Self.generationBytes { $0 = ([:], $0.young, 0) }
            $0.young[Page(range: range, revision: revision)] = count
            $0.youngBytes += 128 + range.start.count + range.rangeEnd.count
        }
    }

    func count(of range: KeyRange, at revision: Int64) -> Int64? {
        let page = Page(range: range, revision: revision)
        return generations.withLock { $0.young[page] ?? $0.old[page] }
    }
}
