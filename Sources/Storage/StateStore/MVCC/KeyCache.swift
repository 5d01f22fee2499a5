import MVCC

/// One generation of the MVCC key cache. It lives for at least two write buffers, only grows, and is dropped as a
/// whole.
///
/// A `Dictionary` would rehash the key for each lookup and dereference every key that it probes. Here a key is hashed
/// once for all generations, and probing uses a compact table of hashes (open addressing, linear probing). The entries
/// are stored separately, in insertion order.
struct KeyCache: CacheGeneration, Sendable {
    /// A key with its hash. The hash is randomly seeded, so clients cannot choose colliding keys.
    struct Key {
        let bytes: KeyBytes
        fileprivate let hash: UInt32

        init(_ bytes: KeyBytes) { self.init(bytes, hash: UInt32(truncatingIfNeeded: bytes.hashValue)) }

        init(_ bytes: KeyBytes, hash: UInt32) {
            self.bytes = bytes
            self.hash = hash
        }
    }

    private struct Slot {
        var hash: UInt32 = 0
        /// The index into `keys` and `values`; negative if the slot is free.
        var index: Int32 = -1
    }

    /// The count is a power of two, and at least half of the slots are free.
    private var slots: [Slot]
    private var keys: [KeyBytes] = []
    private var values: [CachedKey] = []
    /// The approximate size in memory.
    private(set) var bytes = 0

    /// - Parameter expected: The number of keys to reserve capacity for.
    init(expected: Int = 0) {
        var count = 2
        while count < 2 * expected { count *= 2 }
        slots = Array(repeating: Slot(), count: count)
        keys.reserveCapacity(expected)
        values.reserveCapacity(expected)
    }

    var count: Int { keys.count }

    static func bytes(of value: CachedKey, at key: Key) -> Int {
        200 + 2 * key.bytes.bytes.count + (value.state?.value.count ?? 0)
    }

    func find(_ key: Key) -> CachedKey? {
        let index = slots[slot(of: key)].index
        return index < 0 ? nil : values[Int(index)]
    }

    mutating func set(_ value: consuming CachedKey, at key: Key) {
        let slot = slot(of: key)
        bytes += Self.bytes(of: value, at: key)
        guard slots[slot].index < 0 else {
            bytes -= Self.bytes(of: values[Int(slots[slot].index)], at: key)
            values[Int(slots[slot].index)] = value
            return
        }
        slots[slot] = Slot(hash: key.hash, index: Int32(count))
        keys.append(key.bytes)
        values.append(value)
        if 2 * count > slots.count { grow() }
    }

    /// Marks the keys that `target` covers as deleted.
    mutating func delete(_ target: LargeDeletion.Target) {
        for index in values.indices {
            guard let lease = values[index].state?.lease, target.covers(keys[index].bytes, lease: lease) else {
                continue
            }
            values[index] = CachedKey(state: nil, change: MVCCChange.unknown, bufferNumber: values[index].bufferNumber)
        }
    }

    /// The key's slot, or the free slot that it would get.
    private func slot(of key: Key) -> Int {
        slot(from: key.hash) { $0.hash == key.hash && keys[Int($0.index)] == key.bytes }
    }

    private func slot(from hash: UInt32, matches: (Slot) -> Bool) -> Int {
        let mask = slots.count - 1
        var slot = Int(hash) & mask
        while slots[slot].index >= 0, !matches(slots[slot]) { slot = (slot + 1) & mask }
        return slot
    }

    private mutating func grow() {
        let oldSlots = slots
        slots = Array(repeating: Slot(), count: 2 * oldSlots.count)
        for entry in oldSlots where entry.index >= 0 { slots[slot(from: entry.hash) { _ in false }] = entry }
    }
}
