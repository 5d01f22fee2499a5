/// What memory knows of keys, for the time of two layers: it only grows, and is forgotten whole.
///
/// Not a `Dictionary`, which hashes a key anew for each question, and follows the reference of each other key that it meets on the way. Here a key is
/// hashed once for all generations, and the way leads through a small table of hashes (open addressing, linear probing); what is known stands apart, in
/// the order in which it came.
struct KeyGeneration: Sendable {
    /// A key with its hash, which is seeded by chance: nobody can choose keys that meet.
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
        /// In `keys` and `known`; below zero: the slot is free.
        var place: Int32 = -1
    }

    /// A power of two, and half of them at least are free.
    private var slots: [Slot]
    private var keys: [KeyBytes] = []
    private var known: [KnownKey] = []

    /// - Parameter expected: so many keys find room without its growing.
    init(expected: Int = 0) {
        var count = 2
        while count < 2 * expected { count *= 2 }
        slots = Array(repeating: Slot(), count: count)
        keys.reserveCapacity(expected)
        known.reserveCapacity(expected)
    }

    var count: Int { keys.count }

    func find(_ key: Key) -> KnownKey? {
        let place = slots[slot(of: key)].place
        return place < 0 ? nil : known[Int(place)]
    }

    mutating func set(_ value: consuming KnownKey, at key: Key) {
        let slot = slot(of: key)
        guard slots[slot].place < 0 else { return known[Int(slots[slot].place)] = value }
        slots[slot] = Slot(hash: key.hash, place: Int32(count))
        keys.append(key.bytes)
        known.append(value)
        if 2 * count > slots.count { grow() }
    }

    /// Its own, or the free one that it would get.
    private func slot(of key: Key) -> Int { slot(from: key.hash) { $0.hash == key.hash && keys[Int($0.place)] == key.bytes } }

    private func slot(from hash: UInt32, isWanted: (Slot) -> Bool) -> Int {
        let mask = slots.count - 1
        var slot = Int(hash) & mask
        while slots[slot].place >= 0, !isWanted(slots[slot]) { slot = (slot + 1) & mask }
        return slot
    }

    private mutating func grow() {
        let before = slots
        slots = Array(repeating: Slot(), count: 2 * before.count)
        for taken in before where taken.place >= 0 { slots[slot(from: taken.hash) { _ in false }] = taken }
    }
}
