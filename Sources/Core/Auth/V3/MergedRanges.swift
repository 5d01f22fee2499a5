import Algorithms
import MVCC

/// The union of key ranges. Overlapping and adjacent ranges are merged.
struct MergedRanges: Equatable, Sendable {
    /// The half-open interval from `start` to `end`. A nil `end` is unbounded.
    private struct Span: Equatable {
        var start: [UInt8]
        var end: [UInt8]?

        /// Returns nil for an empty range.
        init?(_ range: KeyRange) {
            if range.isEmpty { return nil }
            start = range.start
            end = range.upperBound
        }

        var range: KeyRange { KeyRange(start, end.map { .before($0) } ?? .open) }

        func reaches(_ key: [UInt8]) -> Bool { end.map { $0.compareBytes(to: key) >= 0 } ?? true }
    }

    /// Sorted, with a gap of at least one key between neighbours.
    private var spans: [Span] = []

    init(_ ranges: some Sequence<KeyRange>) {
        for span in ranges.compactMap(Span.init).sorted(by: { $0.start.compareBytes(to: $1.start) < 0 }) {
            guard let last = spans.last, last.reaches(span.start) else {
                spans.append(span)
                continue
            }
            guard let end = span.end else {
                spans[spans.count - 1].end = nil
                continue
            }
            if !last.reaches(end) { spans[spans.count - 1].end = end }
        }
    }

    var ranges: [KeyRange] { spans.map(\.range) }

    /// The merged range that contains `key`, if any.
    func range(containing key: [UInt8]) -> KeyRange? {
        guard let span = lastSpan(startingAtOrBefore: key) else { return nil }
        return span.range.contains(key) ? span.range : nil
    }

    private func lastSpan(startingAtOrBefore key: [UInt8]) -> Span? {
        let next = spans.partitioningIndex { key.compareBytes(to: $0.start) < 0 }
        return next > 0 ? spans[next - 1] : nil
    }

    /// Whether the union contains every possible key of `range`, existing or not. An empty range counts as its start
    /// key.
    func covers(_ range: KeyRange) -> Bool {
        guard let span = lastSpan(startingAtOrBefore: range.start) else { return false }
        guard let end = span.end else { return true }
        guard range.start.compareBytes(to: end) < 0 else { return false }
        return switch range.end {
        case .single: true
        case .open: false
        case .before(let rangeEnd): end.compareBytes(to: rangeEnd) >= 0
        }
    }
}
