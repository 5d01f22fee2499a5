import History
import MVCC
import Recovery

/// Consecutive existing keys, in byte order. A page may be empty although more follow.
typealias ListingPage = (found: [(key: [UInt8], state: KeyState)], next: [UInt8]?)

/// The selected keys of one store as of one revision, from files or from a cluster.
protocol KeyListing: AnyObject {
    var keys: KeySelection { get }
    /// The v3 revision or the v2 index.
    var revision: Int64 { get }
    /// For a bar of progress; nil if it is unknown.
    var estimatedCount: UInt64? { get }
    /// The first page of the keys that are not less than `start`.
    func page(from start: [UInt8]) async throws -> ListingPage
    /// Whether the listing would lack this key even if it existed.
    func omits(_ key: [UInt8]) async throws -> Bool
    /// A v2 directory above the selected nodes; nil if the user may not read it.
    func ancestor(_ path: [UInt8]) async throws -> KeyState?
}

extension KeyListing {
    func ancestor(_ path: [UInt8]) async throws -> KeyState? { nil }
    func omits(_ key: [UInt8]) async throws -> Bool { false }
}

/// Reads a listing one key at a time.
struct ListingCursor {
    private let listing: any KeyListing
    private var page: ArraySlice<(key: [UInt8], state: KeyState)> = []
    private var next: [UInt8]?

    init(_ listing: any KeyListing) {
        self.listing = listing
        next = listing.keys.range.start
    }

    /// Nil after the last key, and while `needsPage`.
    var first: (key: [UInt8], state: KeyState)? { page.first }
    var needsPage: Bool { page.isEmpty && next != nil }

    mutating func advance() { page.removeFirst() }

    mutating func readPage() async throws {
        while page.isEmpty, let start = next {
            let read: ListingPage = try await listing.page(from: start)
            page = read.found[...]
            next = read.next
        }
    }
}

/// The keys in a data directory, a backup, a snapshot of etcd or an archive.
final class FileListing: KeyListing {
    /// Large, because each page of a past state scans the segments that have no key index yet.
    private static let limit: PageLimit = PageLimit(items: 50_000, bytes: 16 << 20)

    let keys: KeySelection
    let index: UInt64
    let view: StoreView
    let revision: Int64
    private let source: FileSource

    init(_ keys: KeySelection, at index: UInt64, in view: StoreView, of source: FileSource) throws {
        self.keys = keys
        self.index = index
        self.view = view
        self.source = source
        revision = try view.changes.position(at: index).revision(of: keys.space)
    }

    var estimatedCount: UInt64? { view.estimatedCount(of: keys) }

    func omits(_ key: [UInt8]) -> Bool { isExcluded(key) }

    func ancestor(_ path: [UInt8]) throws -> KeyState? {
        var found: KeyState?
        try view.scan(KeySelection(.v2, KeyRange(path)), at: index) { _, state in
            found = state
            return .stop
        }
        return found
    }

    private func isExcluded(_ key: [UInt8]) -> Bool {
        keys.space == .v3 && view.excludedPrefixes.contains { key == ExcludedPrefixes.key || key.starts(with: $0) }
    }

    func page(from start: [UInt8]) throws -> ListingPage {
        var page: ListingPage = ([], nil)
        var bytes: Int = 0
        let hasMarker: Bool = isExcluded(ExcludedPrefixes.key)
        try view.scan(keys.resuming(at: start), at: index) { key, state in
            guard page.found.count < Self.limit.items, bytes < Self.limit.bytes else {
                page.next = key
                return .stop
            }
            if !hasMarker || key != ExcludedPrefixes.key { page.found.append((key, state)) }
            bytes += key.count + state.value.count
            return .next
        }
        view.notices.forEach(source.note)
        return page
    }
}
