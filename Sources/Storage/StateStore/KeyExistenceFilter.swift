import StorageFiles

/// A Bloom filter of the keys on disk. It avoids the database lookup for a key that does not exist, which is half of
/// the apply thread's cost for a new key in a small store. Among 2,800,000 cached keys, a new random one took that
/// thread 5 µs with the filter and 35 µs without.
///
/// New keys are inserted as they are created. Existing keys load lazily, 256 per 16 lookup misses; until all are
/// loaded, every lookup goes to SQLite. After that, each stored key was either inserted or existed throughout and was
/// loaded. A deleted key may stay in the filter, which only costs a lookup.
package struct KeyExistenceFilter {
    private enum Phase {
        /// All stored keys up to this one are loaded.
        case loading(upTo: [UInt8])
        case complete
        /// The filter's capacity was exceeded. A new filter may do if many of the keys may have been deleted since.
        case overflowed(mayRestart: Bool)
    }

    private var phase = Phase.loading(upTo: [])
    private var filter: BloomFilter
    private let maxSegments: Int
    private let freeSegments: Int
    private var misses = 0
    private var deletions = 0
    private var loads = 0
    /// The load before which the next `takeReadAhead` is due.
    private var nextReadAhead = 1

    private static let missesPerLoad = 16
    /// One load takes about 0.1 ms.
    private static let keysPerLoad = 256
    static let bytesPerLoad = 1 << 20
    private static let loadsPerReadAhead = 8

    /// - Parameters:
    ///   - maxSegments: As in `BloomFilter`.
    ///   - freeSegments: Beyond these, the filter grows only while most of its keys still exist. Otherwise a small
    ///     store whose keys keep changing would end up with the filter of a large one.
    package init(maxSegments: Int = 5, freeSegments: Int = 5) {
        self.maxSegments = maxSegments
        self.freeSegments = freeSegments
        filter = BloomFilter(maxSegments: maxSegments)
    }

    package func mayContain(_ key: [UInt8]) -> Bool {
        // Loading starts after the empty key, so the filter does not cover that one.
        if case .complete = phase, !key.isEmpty { filter.mayContain(key) } else { true }
    }

    /// Records a newly created key.
    package mutating func insert(_ key: [UInt8]) {
        if case .overflowed = phase { return }
        filter.insert(key)
        guard filter.mustGrow else { return }
        let isStale = filter.segmentCount >= freeSegments && deletions > filter.count / 2
        guard filter.isFull || isStale else { return }
        let wasComplete = if case .complete = phase { true } else { false }
        phase = .overflowed(mayRestart: wasComplete || isStale)
        filter = BloomFilter(maxSegments: maxSegments)
    }

    package mutating func recordDeletions(_ count: Int) { deletions += count }

    /// The keys that the next loads will read, once for every few loads. Another thread may bring their pages into the
    /// kernel's cache.
    package mutating func takeReadAhead() -> (after: [UInt8], count: Int)? {
        guard loads >= nextReadAhead, case .loading(let last) = phase else { return nil }
        nextReadAhead = loads + Self.loadsPerReadAhead
        return (last, 2 * Self.loadsPerReadAhead * Self.keysPerLoad)
    }

    /// Restarts a filter that overflowed after it was fully loaded, or with deleted keys.
    ///
    /// - Precondition: All created keys are flushed, and the reader sees the last commit.
    package mutating func resetIfFull() {
        if case .overflowed(mayRestart: true) = phase {
            self = KeyExistenceFilter(maxSegments: maxSegments, freeSegments: freeSegments)
        }
    }

    /// Records a database lookup that found nothing, and periodically loads more keys.
    ///
    /// - Parameter read: Returns the next `count` stored keys after `last`, in storage order. It may stop once they
    ///   have `bytesPerLoad` in all.
    package mutating func recordMiss(
        _ read: (_ last: [UInt8], _ count: Int) throws(StorageError) -> [[UInt8]]
    ) throws(StorageError) {
        guard case .loading(let last) = phase else { return }
        misses += 1
        guard misses % Self.missesPerLoad == 1 else { return }
        loads += 1
        let keys = try read(last, Self.keysPerLoad)
        let isLast = keys.count < Self.keysPerLoad && keys.reduce(0) { $0 + $1.count } < Self.bytesPerLoad
        phase = isLast ? .complete : .loading(upTo: keys.last ?? last)
        for key in keys { insert(key) }
    }
}
