import Algorithms
import Raft

/// Tracks the payload size of the log by index. Sizes are sampled about every `bytesPerMark` bytes to keep memory use
/// small.
struct LogSizes: Sendable {
    /// In ascending order. The cumulative size up to and including `index` is `total`, or slightly less.
    private var marks: [(index: Index, total: Int)] = []
    /// The size of the log when it was opened, plus all bytes appended since.
    private var total: Int
    /// The part of `total` that has been compacted.
    private var compactedBytes = 0
    private let bytesPerMark: Int

    /// Starts with a log of `bytes` bytes that ends at index `last`.
    init(bytes: Int, last: Index, bytesPerMark: Int) {
        total = bytes
        self.bytesPerMark = max(1, bytesPerMark)
        marks = [(last, bytes)]
    }

    var bytes: Int { total - compactedBytes }
    /// The cumulative size, excluding truncated entries.
    var written: Int { total }

    /// Records that `bytes` were written and the log now ends at `index`.
    mutating func recordAppend(bytes: Int, upTo index: Index) {
        if let latestMark = marks.last, latestMark.index > index {
            // A suffix was truncated and replaced.
            marks.removeAll { $0.index > index }
            total = marks.last?.total ?? compactedBytes
        }
        total += bytes
        if let latestMark = marks.last, latestMark.index == index || total - latestMark.total < bytesPerMark { return }
        marks.append((index, total))
    }

    /// Returns the highest sampled index that is followed by at least `bytes` bytes, or nil if there is none.
    func lastIndex(followedBy bytes: Int) -> Index? {
        let end = marks.partitioningIndex { total - $0.total < bytes }
        return end > 0 ? marks[end - 1].index : nil
    }

    /// Like `lastIndex`, but also finds an index before the first sample, by assuming that the entries between it and
    /// `start`, the compaction point, are equally large. The entries of an earlier run have no samples.
    func estimatedIndex(followedBy bytes: Int, after start: Index) -> Index {
        if let sampled = lastIndex(followedBy: bytes) { return sampled }
        guard let first = marks.first, first.index > start, self.bytes > bytes, first.total > compactedBytes else {
            return start
        }
        let share = min(1, Double(self.bytes - bytes) / Double(first.total - compactedBytes))
        return Index(start.value + UInt64(share * Double(first.index.value - start.value)))
    }

    /// Moves the compaction point from `start` to `index`. Before the first sample, it estimates as `estimatedIndex`
    /// does.
    mutating func compact(from start: Index, to index: Index) {
        if let first = marks.first, start < index, index < first.index, first.total > compactedBytes {
            let share = Double(index.value - start.value) / Double(first.index.value - start.value)
            compactedBytes += Int(share * Double(first.total - compactedBytes))
            return
        }
        compactedBytes = marks.first { $0.index >= index }?.total ?? total
        marks.removeAll { $0.index < index }
    }

    /// Restarts with an empty log after `index`.
    mutating func reset(at index: Index) {
        total = 0
        compactedBytes = 0
        marks = [(index, 0)]
    }
}
