import Codec
import Raft

/// Caches the payloads of the newest entries, so that the apply thread and an up-to-date peer get them without reading
/// the disk. The size is limited, but entries that are not yet both durable and committed are always retained, because
/// log readers have no other source for them.
struct EntryCache: Sendable {
    /// The index of the first cached payload, or of the next entry if the cache is empty.
    private(set) var first: Index
    private(set) var bytes = 0
    private var payloads = Queue<EntryPayload>()
    private let maxBytes: Int

    init(next: Index, maxBytes: Int) {
        first = next
        self.maxBytes = maxBytes
    }

    var end: Index { Index(first.value + UInt64(payloads.count)) }
    var count: Int { payloads.count }

    /// Adds the payload of a new log entry. After a gap (entries that bypassed the cache), the cache restarts at
    /// `index`.
    mutating func append(_ payload: EntryPayload, at index: Index) {
        if index != end { reset(next: index) }
        payloads.append(payload)
        bytes += payload.size
    }

    mutating func truncate(from index: Index) {
        guard index < end else { return }
        guard index > first else { return reset(next: index) }
        let removed = Int(end.value - index.value)
        for offset in (payloads.count - removed)..<payloads.count { bytes -= payloads[offset].size }
        payloads.removeLast(removed)
    }

    mutating func reset(next: Index) {
        payloads.removeAll()
        first = next
        bytes = 0
    }

    /// Evicts the oldest entries, at most up to `safe`, until the cache is within its limit.
    mutating func trim(upTo safe: Index) { trim(upTo: safe, maxBytes: maxBytes) }

    /// Evicts entries up to `unneeded`, which no peer is known to need. A few are retained for slightly lagging peers,
    /// in case this member becomes the leader.
    mutating func release(upTo unneeded: Index) { trim(upTo: unneeded, maxBytes: maxBytes / 64) }

    private mutating func trim(upTo safe: Index, maxBytes: Int) {
        guard bytes > maxBytes else { return }
        var removed = 0
        while removed < payloads.count, bytes > maxBytes, first.value + UInt64(removed) <= safe.value {
            bytes -= payloads[removed].size
            removed += 1
        }
        payloads.removeFirst(removed)
        first = Index(first.value + UInt64(removed))
    }

    /// Returns nil if any of the payloads is not cached.
    func payloads(from index: Index, count: Int) -> [EntryPayload]? {
        guard index >= first, index.value - first.value + UInt64(count) <= UInt64(payloads.count) else { return nil }
        let start = Int(index.value - first.value)
        return (start..<start + count).map { payloads[$0] }
    }
}
