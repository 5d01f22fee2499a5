import Algorithms
import MVCC

/// Key counts for buckets of the key space. Built lazily by count requests, and updated whenever a key is created or deleted.
///
/// Clients such as Kubernetes count the same large ranges repeatedly. The first count scans every key; later ones scan only the
/// buckets at the ends of the range. Nothing is stored until a client counts.
struct RangeCountIndex {
    struct KeyBucket {
        /// A bucket ends where the next one starts.
        let start: KeyBytes
        /// Nil if not counted yet.
        var keys: Int64?
    }

    /// Sorted by start key. The first bucket starts before all keys. Empty if nothing was counted.
    private(set) var buckets: [KeyBucket] = []
    /// The size of a bucket when it is first counted.
    let keysPerBucket: Int64
    private var bytes = 0
    private static let maxBytes = 32 << 20
    /// The keys that are counted between two turns of other work.
    static let keysPerStep: Int64 = 4096

    init(keysPerBucket: Int64 = 1024) { self.keysPerBucket = keysPerBucket }

    /// The index of the bucket that contains `key`.
    func bucketIndex(of key: KeyBytes) -> Int { max(0, buckets.partitioningIndex { key < $0.start } - 1) }

    /// Whether a bucket starts at `key`.
    func isBoundary(_ key: KeyBytes) -> Bool { !buckets.isEmpty && buckets[bucketIndex(of: key)].start == key }

    /// The keys in the counted buckets that lie within `range`, and the parts of it that remain.
    func count(_ range: KeyRange) -> (known: Int64, parts: [CountPlan.Part]) {
        guard !buckets.isEmpty else { return (0, [CountPlan.Part(range: range, isIndexed: false)]) }
        var (known, parts) = (Int64(0), [CountPlan.Part]())
        let (start, end) = (KeyBytes(range.start), range.exclusiveEnd)
        var index = bucketIndex(of: start)
        while index < buckets.count, end.map({ buckets[index].start < $0 }) ?? true {
            let (bucket, bucketEnd) = (buckets[index], self.end(ofBucket: index))
            index += 1
            let endsInside = end.map { end in bucketEnd.map { end < $0 } ?? true } ?? false
            if let keys = bucket.keys, !(bucket.start < start), !endsInside {
                known += keys
            } else {
                let part = KeyRange(max(bucket.start, start).bytes, endsInside ? range.end : KeyRange.End(bucketEnd))
                parts.append(CountPlan.Part(range: part, isIndexed: bucket.keys != nil))
            }
        }
        return (known, parts)
    }

    /// Aligns the uncounted buckets with the ends of `range`, and returns the first one in it.
    mutating func uncountedBucket(in range: KeyRange) -> KeyRange? {
        let (start, end) = (KeyBytes(range.start), range.exclusiveEnd)
        split(at: start)
        if let end { split(at: end) }
        var index = bucketIndex(of: start)
        while index < buckets.count, end.map({ buckets[index].start < $0 }) ?? true {
            if buckets[index].keys == nil { return KeyRange(buckets[index].start.bytes, KeyRange.End(self.end(ofBucket: index))) }
            index += 1
        }
        return nil
    }

    private func end(ofBucket index: Int) -> KeyBytes? { index + 1 < buckets.count ? buckets[index + 1].start : nil }

    /// Records that a key was created or deleted.
    mutating func recordChange(_ key: KeyBytes, exists: Bool) {
        if buckets.isEmpty { return }
        let index = bucketIndex(of: key)
        guard let keys = buckets[index].keys else { return }
        // A bucket that has grown too large is recounted and split.
        buckets[index].keys = exists && keys >= 4 * keysPerBucket ? nil : keys + (exists ? 1 : -1)
        // Drop empty buckets, which would accumulate where keys keep changing, as with keys named by timestamp.
        if buckets[index].keys == 0, index > 0, buckets[index - 1].keys != nil {
            bytes -= Self.bytes(of: buckets.remove(at: index))
        }
    }

    /// Adds a boundary at `key`, unless its bucket is already counted.
    mutating func split(at key: KeyBytes) {
        if bytes > RangeCountIndex.maxBytes { (buckets, bytes) = ([], 0) }
        if buckets.isEmpty { buckets.append(KeyBucket(start: KeyBytes([]), keys: nil)) }
        let index = bucketIndex(of: key)
        guard buckets[index].keys == nil, buckets[index].start != key else { return }
        insert(key, at: index + 1)
    }

    /// - Parameter end: The key at which to split off the rest as a new bucket; nil keeps the current end.
    mutating func set(_ index: Int, keys: Int64, end: KeyBytes?) {
        buckets[index].keys = keys
        if let end { insert(end, at: index + 1) }
    }

    private mutating func insert(_ start: KeyBytes, at index: Int) {
        buckets.insert(KeyBucket(start: start, keys: nil), at: index)
        bytes += Self.bytes(of: buckets[index])
    }

    private static func bytes(of bucket: KeyBucket) -> Int { 100 + bucket.start.bytes.count }
}

extension KeyRange {
    /// Nil for an open range.
    fileprivate var exclusiveEnd: KeyBytes? { MVCCReader.condition(self).end.map { KeyBytes($0) } }
}

extension KeyRange.End {
    fileprivate init(_ end: KeyBytes?) { self = end.map { .before($0.bytes) } ?? .open }
}
