import Algorithms
import MVCC
import StorageFiles

/// Key counts for buckets of the key space. Built lazily by count requests, and updated whenever a key is created or
/// deleted.
///
/// Clients such as Kubernetes count the same large ranges repeatedly. The first count scans every key; later ones scan
/// only the buckets at the ends of the range. Nothing is stored until a client counts.
struct RangeCountIndex: Sendable {
    /// Sorted; the first is the empty key. A bucket ends where the next one starts.
    private var starts = [KeyBytes([])]
    /// Nil for a bucket that is not counted. Apart from `starts`, so that it is cheap to copy while a reader has a
    /// snapshot.
    private var counts: [Int64?] = [nil]
    private var bytes = 0

    /// The stored keys of a bucket when it is counted.
    static var keysPerBucket: Int64 { FileSystem.simulated == nil ? 1024 : 2 }
    private static let maxBytes = 32 << 20

    private func bucket(of key: KeyBytes) -> Int { starts.partitioningIndex { key < $0 } - 1 }

    /// The keys in the counted buckets that lie within `range`, and the parts of it that remain; nil if there is no
    /// such bucket.
    func count(_ range: KeyRange) -> (count: Int64, rest: [KeyRange])? {
        let first = starts.partitioningIndex { !($0 < KeyBytes(range.start)) }
        let end = range.upperBound.map { bucket(of: KeyBytes($0)) } ?? starts.count
        var count = Int64(0)
        var rest = [KeyRange]()
        var last = Int?.none
        for index in stride(from: first, to: end, by: 1) {
            guard let keys = counts[index] else { continue }
            if last != index - 1 {
                rest.append(KeyRange(last.map { starts[$0 + 1].bytes } ?? range.start, .before(starts[index].bytes)))
            }
            count = count + keys
            last = index
        }
        guard let last else { return nil }
        if last + 1 < starts.count { rest.append(KeyRange(starts[last + 1].bytes, range.end)) }
        return (count, rest.filter { !$0.isEmpty })
    }

    /// Makes `range` a bucket, if no part of it is counted, and it is large or fills a gap.
    mutating func add(_ range: KeyRange, storedKeys: Int64, addedKeys: () -> Int64) {
        if bytes > Self.maxBytes { self = RangeCountIndex() }
        let start = KeyBytes(range.start)
        let end = range.upperBound.map(KeyBytes.init)
        let index = bucket(of: start)
        let next = index + 1 < starts.count ? starts[index + 1] : nil
        guard counts[index] == nil, next.map({ next in end.map { $0 <= next } ?? false }) ?? true,
            storedKeys >= Self.keysPerBucket || starts[index] == start && end == next
        else { return }
        let keys = storedKeys + addedKeys()
        if keys > 4 * Self.keysPerBucket { return }
        if let end, end != next { insert(end, at: index + 1) }
        if starts[index] != start { insert(start, at: index + 1) }
        counts[bucket(of: start)] = keys
    }

    /// Records that a key was created or deleted.
    mutating func recordChange(_ key: KeyBytes, exists: Bool) {
        let index = bucket(of: key)
        guard let keys = counts[index] else { return }
        // A bucket that has grown too large is recounted and split.
        counts[index] = exists && keys >= 4 * Self.keysPerBucket ? nil : keys + (exists ? 1 : -1)
        if counts[index] == nil, index + 1 < counts.count, counts[index + 1] == nil { remove(at: index + 1) }
        // Empty buckets would accumulate where keys keep changing, as with keys named by timestamp.
        if index > 0, counts[index] == (counts[index - 1] == nil ? nil : 0) { remove(at: index) }
    }

    private mutating func insert(_ start: KeyBytes, at index: Int) {
        starts.insert(start, at: index)
        counts.insert(nil, at: index)
        bytes += 100 + start.bytes.count
    }

    /// Leaves the range of a bucket to the one before it.
    private mutating func remove(at index: Int) {
        counts.remove(at: index)
        bytes -= 100 + starts.remove(at: index).bytes.count
    }
}
