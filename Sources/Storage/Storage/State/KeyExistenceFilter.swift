/// A Bloom filter of the keys on disk. It avoids the database lookup for a key that does not exist, which is half of the apply
/// thread's cost for a new key.
///
/// New keys are inserted as they are created. Existing keys load lazily, 256 per 16 lookup misses; until all are loaded, every
/// lookup goes to SQLite. After that, each stored key was either inserted or existed throughout and was loaded. A deleted key may
/// stay in the filter, which only costs a lookup.
package struct KeyExistenceFilter {
    private enum Phase {
        /// All stored keys up to this one are loaded.
        case loading(upTo: [UInt8])
        case complete
        /// The filter's capacity was exceeded. If loading had completed, most of the keys may have been deleted since.
        case overflowed(wasComplete: Bool)
    }

    private var phase = Phase.loading(upTo: [])
    private var filter: BloomFilter
    private let maxSegments: Int
    private var misses = 0

    private static let missesPerLoad = 16
    /// One load takes about 0.1 ms.
    private static let keysPerLoad = 256

    /// - Parameter maxSegments: As in `BloomFilter`.
    package init(maxSegments: Int = 5) {
        self.maxSegments = maxSegments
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
        guard filter.isFull else { return }
        let wasComplete = if case .complete = phase { true } else { false }
        (phase, filter) = (.overflowed(wasComplete: wasComplete), BloomFilter(maxSegments: maxSegments))
    }

    /// Restarts a filter that overflowed after it was fully loaded.
    ///
    /// - Precondition: All created keys are flushed, and the reader sees the last commit.
    package mutating func resetIfFull() {
        if case .overflowed(wasComplete: true) = phase { self = KeyExistenceFilter(maxSegments: maxSegments) }
    }

    /// Records a database lookup that found nothing, and periodically loads more keys.
    ///
    /// - Parameter read: Returns up to `count` stored keys after `last`, in storage order.
    package mutating func recordMiss(
        _ read: (_ last: [UInt8], _ count: Int) throws(StorageError) -> [[UInt8]]
    ) throws(StorageError) {
        guard case .loading(let last) = phase else { return }
        misses += 1
        guard misses % Self.missesPerLoad == 1 else { return }
        let keys = try read(last, Self.keysPerLoad)
        phase = keys.count < Self.keysPerLoad ? .complete : .loading(upTo: keys.last ?? last)
        for key in keys { insert(key) }
    }
}
