import History
import MVCC
import Recovery

/// The keys in a data directory, a backup, a snapshot of etcd or an archive.
final class FileListing: KeyListing {
    /// Large, because each page of a past state scans the segments that have no key index yet.
    private static let limit: PageLimit = PageLimit(items: 50_000, bytes: 16 << 20)

    let keys: KeySelection
    let position: HistoryPosition?
    private let index: UInt64
    private let view: StoreView
    private let source: FileSource
    private var next: [UInt8]?

    init(_ keys: KeySelection, at index: UInt64, in view: StoreView, of source: FileSource) throws {
        self.keys = keys
        self.index = index
        self.view = view
        self.source = source
        position = try view.changes.position(at: index)
        next = keys.range.start
    }

    var revision: Int64 { position?.revision(of: keys.space) ?? 0 }
    var estimatedCount: UInt64? { view.estimatedCount(of: keys) }

    func omits(_ key: [UInt8]) -> Bool { keys.space == .v3 && source.traits.excluded.contains(key) }

    func ancestor(_ path: [UInt8]) throws -> KeyState? { try view.state(of: path, in: .v2, at: index) }

    func nextPage() throws -> ListingPage? {
        guard let start = next.take() else { return nil }
        var found: [ListedKey] = []
        var bytes: Int = 0
        let hasMarker: Bool = omits(ExcludedPrefixes.key)
        try view.scan(keys.resuming(at: start), at: index) { key, state in
            guard found.count < Self.limit.items, bytes < Self.limit.bytes else {
                next = key
                return .stop
            }
            if !hasMarker || key != ExcludedPrefixes.key { found.append((key, state)) }
            bytes += key.count + state.value.count
            return .next
        }
        view.notices.forEach(source.note)
        return (found, next)
    }
}
