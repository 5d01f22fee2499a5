import V2Store

/// A size-bounded cache with two generations. When the young generation is full it becomes the old one, and the
/// previous old one is evicted. This is cheaper than evicting single entries, and a hit in the young generation needs
/// no bookkeeping.
struct PathCache<Value: Sendable> {
    typealias Generation = [TreePath: (value: Value, bytes: Int)]

    private var young = Generation()
    private var old = Generation()
    private var youngBytes = 0
    /// The limit for each generation.
    private let maxBytes: Int

    /// - Parameter maxBytes: The limit for both generations together, in the estimates passed to `insert`.
    init(maxBytes: Int) { self.maxBytes = maxBytes / 2 }

    mutating func find(_ path: TreePath) -> Value? {
        if let entry = young[path] { return entry.value }
        guard let entry = old[path] else { return nil }
        // Promotion does not evict, so the young generation may exceed its limit until the next insert.
        youngBytes += entry.bytes
        young[path] = entry
        return entry.value
    }

    /// - Parameter bytes: The approximate size of the value and its path. A value larger than a quarter of the cache is
    ///   not stored.
    /// - Returns: The evicted generation, if any. Freeing thousands of values takes milliseconds, so release it off the
    ///   event loop.
    mutating func insert(_ value: Value, at path: TreePath, bytes: Int) -> Generation? {
        guard bytes < maxBytes / 2 else {
            remove(path)
            return nil
        }
        youngBytes += bytes
        if let replaced = young.updateValue((value, bytes), forKey: path) { youngBytes -= replaced.bytes }
        guard youngBytes > maxBytes else { return nil }
        let evicted = old
        old = young
        young = Dictionary(minimumCapacity: old.count)
        youngBytes = 0
        return evicted
    }

    mutating func remove(_ path: TreePath) {
        if let removed = young.removeValue(forKey: path) { youngBytes -= removed.bytes }
        old.removeValue(forKey: path)
    }

    mutating func removeAll() -> [Generation] {
        let evicted = [young, old]
        young = [:]
        old = [:]
        youngBytes = 0
        return evicted
    }
}
