import Codec
import DequeModule
import Raft

/// Remembers, until entries are applied, how long their log commit took and when they went to the apply thread.
///
/// It records once for each batch, so that a request pays only for the lookup.
struct EntryTimeline {
    /// The indexes of each persist request in flight; nil for one without entries.
    private var unwritten = Deque<ClosedRange<Index>?>()
    private var commits = Deque<(indexes: ClosedRange<Index>, nanoseconds: Int64)>()
    private var dispatches = Deque<(upTo: Index, time: MonotonicTime)>()

    /// A member that cannot apply keeps writing its log.
    private static let maxCommits = 256

    mutating func beginPersist(_ indexes: ClosedRange<Index>?) { unwritten.append(indexes) }

    /// Records that the oldest `count` persist requests shared a commit of this duration.
    mutating func completePersists(_ count: Int, nanoseconds: Int64) {
        for _ in 0..<count {
            guard let indexes = unwritten.popFirst() ?? nil else { continue }
            if commits.count == Self.maxCommits { commits.removeFirst() }
            commits.append((indexes, nanoseconds))
        }
    }

    mutating func dispatch(upTo index: Index, at time: MonotonicTime) { dispatches.append((index, time)) }

    /// The newest commit counts, because a truncation can replace an entry.
    func commitNanoseconds(of index: Index) -> Int64 { commits.last { $0.indexes.contains(index) }?.nanoseconds ?? 0 }

    func dispatchTime(of index: Index) -> MonotonicTime? { dispatches.first { $0.upTo >= index }?.time }

    mutating func discard(upTo index: Index) {
        while let first = commits.first, first.indexes.upperBound <= index { commits.removeFirst() }
        while let first = dispatches.first, first.upTo <= index { dispatches.removeFirst() }
    }
}
