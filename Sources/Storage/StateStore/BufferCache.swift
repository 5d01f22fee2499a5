import SQLite
import V2Store

package typealias CacheScale = SQLite.CacheScale

/// One generation of a `BufferCache`: a map that is dropped as a whole.
protocol CacheGeneration {
    associatedtype Key
    associatedtype Value

    /// - Parameter expected: The number of keys to reserve capacity for.
    init(expected: Int)
    /// The approximate memory of an entry.
    static func bytes(of value: Value, at key: Key) -> Int
    var count: Int { get }
    func find(_ key: Key) -> Value?
    mutating func set(_ value: consuming Value, at key: Key)
}

/// The lookup side of the write buffers (memtables), for both the v2 and the MVCC table.
///
///     write buffers, for flushing            cache generations, for lookups
///     active    collects changes             young   the changes in `active`, and reads since it began
///     frozen    is being flushed             old     the changes in `frozen`, and earlier reads
///     tree.db   as last committed
///
/// A write buffer is an ordered list of changes and is not searched. Each change is also in a generation, which holds
/// rows read from the database too. A lookup tries `young`, then `old`, then the database.
///
/// When `active` is frozen, `young` becomes `old`, and the previous `old` is dropped. That is safe because a buffer is
/// frozen only after the previous one was committed. Entries that are used again are promoted from `old` to `young`.
/// Evicting entries one at a time instead (CLOCK) cost 2 µs more per write.
struct BufferCache<Generation: CacheGeneration> {
    var young = Generation(expected: 0)
    var old = Generation(expected: 0)
    /// The sequence number of the active buffer.
    private(set) var bufferNumber: UInt64 = 1
    /// The approximate bytes read from the database into the young generation.
    private var bytesRead = 0
    private var bytesPromoted = 0

    /// The limit for each generation.
    static var maxBytesRead: Int { CacheScale.scale(2 << 20) }
    /// Without this limit, every written value would stay for as long as clients poll its key.
    static var maxBytesPromoted: Int { CacheScale.scale(16 << 20) }

    var count: Int { young.count + old.count }

    /// Finds every key that a write buffer has changed, and keys that were read recently.
    mutating func find(_ key: Generation.Key) -> Generation.Value? {
        if let value = young.find(key) { return value }
        guard let value = old.find(key) else { return nil }
        if bytesPromoted < Self.maxBytesPromoted {
            bytesPromoted += Generation.bytes(of: value, at: key)
            young.set(value, at: key)
        }
        return value
    }

    /// Accounts for a row that was read from the database. Returns true if it may be added to `young`.
    ///
    /// - Parameter areBuffersEmpty: Whether all changes are flushed. Only entries that the database also has may be
    ///   evicted.
    mutating func admitRead(bytes: Int, areBuffersEmpty: @autoclosure () -> Bool) -> Bool {
        if bytesRead + bytes > Self.maxBytesRead {
            guard areBuffersEmpty() else { return false }
            old = young
            young = Generation(expected: 0)
            bytesRead = 0
            bytesPromoted = 0
            guard bytes <= Self.maxBytesRead / 4 else { return false }
        }
        bytesRead += bytes
        return true
    }

    /// Starts the generation of the next buffer, when the active one is frozen. Returns the evicted generation so that
    /// another thread can free it.
    ///
    /// - Parameter keepsYoung: Lets the young generation serve the next buffer too, and evicts nothing.
    mutating func startNextBuffer(expected: Int, keepsYoung: Bool = false) -> Generation {
        bytesRead = 0
        bytesPromoted = 0
        bufferNumber += 1
        if keepsYoung { return Generation(expected: 0) }
        let evicted = old
        old = young
        young = Generation(expected: expected)
        return evicted
    }

    /// Empties the cache and returns its contents so that another thread can free them. Both buffers must be empty.
    mutating func removeAll() -> [Generation] {
        defer {
            young = Generation(expected: 0)
            old = Generation(expected: 0)
            bytesRead = 0
            bytesPromoted = 0
        }
        return [young, old]
    }
}

extension NodeCache: CacheGeneration {
    static func bytes(of value: CachedNode, at path: TreePath) -> Int {
        160 + path.bytes.count + (value.node?.value.count ?? 0)
    }
    init(expected: Int) { self.init(minimumCapacity: expected) }
    func find(_ key: Key) -> Value? { self[key] }
    mutating func set(_ value: consuming Value, at key: Key) { self[key] = value }
}
