import Codec
import V2Store

/// The event loops' cache of the v2 tree: recently read files, and encoded directory listings. Bounded by bytes.
///
/// The cache is consistent with the index of the last event that the replica has seen, because each event updates or
/// invalidates the affected entries before any read can see them.
package struct ReadCache {
    /// The encoded responses to a non-recursive and a recursive listing.
    private struct Listings {
        var flat: (any EncodedBytes)?
        var deep: (any EncodedBytes)?
    }

    var index: UInt64 = 0
    /// The number of reads that `serve` has answered.
    private(set) var hits: UInt64 = 0
    private var files: PathCache<TreeNode>
    private var listings: PathCache<Listings>
    /// While no listings are cached, an event need not invalidate its ancestors.
    private var hasListings = false
    /// Evicted generations, to be freed off the event loop.
    private var evicted: [PathCache<TreeNode>.Generation] = []

    init(maxBytes: Int) {
        files = PathCache(maxBytes: maxBytes / 4 * 3)
        listings = PathCache(maxBytes: maxBytes / 4)
    }

    /// Returns nil if the cache is at another index.
    package mutating func serve(_ path: TreePath, recursive: Bool, at index: UInt64) -> CachedRead? {
        guard index == self.index, let cached = lookUp(path, recursive: recursive) else { return nil }
        hits += 1
        return cached
    }

    mutating func lookUp(_ path: TreePath, recursive: Bool) -> CachedRead? {
        if let file = files.find(path) { return .file(file) }
        guard hasListings, let found = listings.find(path) else { return nil }
        return (recursive ? found.deep : found.flat).map { .listing($0) }
    }

    mutating func insert(_ file: TreeNode, at path: TreePath) {
        if let old = files.insert(file, at: path, bytes: 160 + path.bytes.count + file.value.count) {
            evicted.append(old)
        }
    }

    mutating func insert(_ body: any EncodedBytes, path: TreePath, recursive: Bool) {
        var found = listings.find(path) ?? Listings()
        if recursive { found.deep = body } else { found.flat = body }
        let bytes = (found.flat?.readableBytes ?? 0) + (found.deep?.readableBytes ?? 0)
        _ = listings.insert(found, at: path, bytes: 200 + path.bytes.count + bytes)
        hasListings = true
    }

    mutating func apply(_ batch: AppliedBatch) {
        index = batch.keysIndex
        for position in batch.results.indices {
            switch batch.results[position].outcome {
            case .event(let event): apply(event)
            case .expired(let events): for event in events { apply(event) }
            case .nothing, .mvcc, .rejected, .membership, .membershipRejected, .v2Auth, .v2AuthRejected, .v3Auth,
                .denied:
                break
            }
        }
    }

    private mutating func apply(_ event: Event) {
        guard event.action != .cluster else { return }
        if event.action.isRemoval {
            // Removing a directory removes its whole subtree. This is rare enough to clear the cache.
            if event.node.isDirectory { return removeAll() }
            files.remove(event.path)
        } else if event.node.isDirectory || event.node.expiration != nil {
            // An event has the expiration as a time of day, but a read must return it on the TTL clock.
            files.remove(event.path)
        } else if files.find(event.path) != nil {
            insert(event.node, at: event.path)
        }
        guard hasListings else { return }
        listings.remove(event.path)
        listings.remove(.root)
        for ancestor in event.path.ancestors { listings.remove(ancestor) }
    }

    mutating func removeAll() {
        evicted += files.removeAll()
        _ = listings.removeAll()
        hasListings = false
    }

    /// Returns the generations evicted since the last call; usually nil.
    mutating func takeEvicted() -> (any Sendable)? { evicted.isEmpty ? nil : exchange(&evicted, with: []) }
}
