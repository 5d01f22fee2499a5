import Algorithms

/// A run of consecutive entries with the same term. It extends from `first` to the next run or the end of the log.
package struct TermRun: Hashable, Sendable {
    package var first: Index
    package var term: Term

    package init(first: Index, term: Term) {
        self.first = first
        self.term = term
    }
}

/// The term of every log entry, run-length encoded. Terms never decrease along a log, so there is at most one run per
/// leader since the compaction point.
package struct TermRuns: Hashable, Sendable {
    /// The position of the last compacted entry, or `.origin`. Its term remains known.
    package private(set) var compacted: LogPosition
    /// Invariant: the first run starts right after `compacted`, first indexes and terms increase, and no run is empty.
    package private(set) var runs: [TermRun]
    package private(set) var last: LogPosition

    /// Creates an empty log that starts after `compacted`.
    package init(compacted: LogPosition = .origin) {
        self.compacted = compacted
        self.runs = []
        self.last = compacted
    }

    /// - Precondition: `runs` satisfies the invariant and does not extend past `last`.
    package init(compacted: LogPosition, runs: [TermRun], last: Index) {
        self.init(compacted: compacted)
        for (slot, run) in runs.enumerated() {
            precondition(run.first == self.last.index.next, "raft: term runs must be contiguous")
            let end = slot + 1 < runs.count ? runs[slot + 1].first.previous : last
            precondition(end >= run.first, "raft: a term run must not be empty")
            append(count: end.value - run.first.value + 1, term: run.term)
        }
        precondition(self.last.index == last, "raft: term runs must end at the last index")
    }

    /// - Precondition: `term` is not below that of the last entry.
    package mutating func append(count: UInt64, term: Term) {
        guard count > 0 else { return }
        precondition(term >= last.term, "raft: terms must not decrease along the log")
        if runs.isEmpty || term > last.term { runs.append(TermRun(first: last.index.next, term: term)) }
        last = LogPosition(index: Index(last.index.value + count), term: term)
    }

    /// Removes all entries from `index` on.
    /// - Precondition: `index` is after the compaction point.
    package mutating func truncate(from index: Index) {
        precondition(index > compacted.index, "raft: cannot truncate compacted entries")
        guard index <= last.index else { return }
        while let run = runs.last, run.first >= index { runs.removeLast() }
        last = LogPosition(index: index.previous, term: runs.last?.term ?? compacted.term)
    }

    /// Discards all entries up to and including `index`. Does nothing if `index` is not in the log.
    package mutating func compact(to index: Index) {
        guard index > compacted.index, let term = term(at: index) else { return }
        let firstKept = slot(of: index.next) ?? runs.count
        compacted = LogPosition(index: index, term: term)
        runs.removeFirst(firstKept)
        if runs.isEmpty { last = compacted } else { runs[0].first = max(runs[0].first, index.next) }
    }

    /// Returns nil before the compaction point and after the last entry.
    package func term(at index: Index) -> Term? {
        if index == compacted.index { return compacted.term }
        guard let slot = slot(of: index) else { return nil }
        return runs[slot].term
    }

    package func contains(_ position: LogPosition) -> Bool { term(at: position.index) == position.term }

    /// Returns the last position at or below `index` whose term is at most `term`, or the compaction point if there is
    /// none. Used to skip whole terms after a rejected append (thesis §3.5; `findConflictByTerm` in etcd-io/raft).
    package func lastPosition(upTo index: Index, termAtMost term: Term) -> LogPosition {
        let end = min(index, last.index)
        guard var slot = slot(of: end) else { return compacted }
        guard runs[slot].term > term else { return LogPosition(index: end, term: runs[slot].term) }
        while slot > 0, runs[slot - 1].term > term { slot -= 1 }
        return LogPosition(index: runs[slot].first.previous, term: slot > 0 ? runs[slot - 1].term : compacted.term)
    }

    /// Calls `body` for `count` positions starting at `first`. All of them must be in the log.
    func forEach(from first: Index, count: Int, _ body: (LogPosition) -> Void) {
        guard var slot = slot(of: first) else { return }
        for offset in 0..<UInt64(count) {
            let index = Index(first.value + offset)
            if slot + 1 < runs.count, runs[slot + 1].first <= index { slot += 1 }
            body(LogPosition(index: index, term: runs[slot].term))
        }
    }

    /// Returns the slot of the run that contains `index`.
    private func slot(of index: Index) -> Int? {
        guard index > compacted.index, index <= last.index else { return nil }
        return runs.partitioningIndex { $0.first > index } - 1
    }
}
