/// A range of keys in lexicographic byte order, as in etcd's `key` and `range_end`.
package struct KeyRange: Hashable, Sendable {
    package enum End: Hashable, Sendable {
        /// Only `start` itself.
        case single
        /// Every key from `start` on.
        case open
        /// Keys from `start` up to, but not including, this one.
        case before([UInt8])
    }

    package var start: [UInt8]
    package var end: End

    package init(_ start: [UInt8], _ end: End = .single) {
        self.start = start
        self.end = end
    }

    /// Creates a range from its wire form: an empty `rangeEnd` means only `key`, and a single zero byte means all keys
    /// from `key` on.
    package init(key: [UInt8], rangeEnd: [UInt8]) {
        start = key
        end = rangeEnd.isEmpty ? .single : rangeEnd == [0] ? .open : .before(rangeEnd)
    }

    /// The wire form of `end`.
    package var rangeEnd: [UInt8] {
        switch end {
        case .single: []
        case .open: [0]
        case .before(let end): end
        }
    }

    /// The size of both bounds.
    package var bytes: Int { if case .before(let end) = end { start.count + end.count } else { start.count } }

    package func contains(_ key: [UInt8]) -> Bool {
        switch end {
        case .single: key == start
        case .open: key.compareBytes(to: start) >= 0
        case .before(let end): key.compareBytes(to: start) >= 0 && key.compareBytes(to: end) < 0
        }
    }

    /// Whether the range cannot contain any key, because its end is not after its start.
    package var isEmpty: Bool {
        if case .before(let end) = end { start.compareBytes(to: end) >= 0 } else { false }
    }

    /// The first key after the range; nil if there is none.
    package var upperBound: [UInt8]? {
        switch end {
        case .single: start + [0]
        case .open: nil
        case .before(let end): end
        }
    }

    /// The keys that both ranges contain; nil if there are none.
    package func intersection(_ other: KeyRange) -> KeyRange? {
        let end = [upperBound, other.upperBound].compactMap { $0 }.min { $0.compareBytes(to: $1) < 0 }
        let common = KeyRange(
            start.compareBytes(to: other.start) < 0 ? other.start : start, end.map { .before($0) } ?? .open)
        return common.isEmpty ? nil : common
    }

    /// The part that a scan has left when it has reached `key`. The successor of a key is that key plus a zero byte.
    package func rest(after key: [UInt8], isDescending: Bool) -> KeyRange {
        isDescending || end == .single ? KeyRange(start, .before(key)) : KeyRange(key + [0], end)
    }

    /// The smallest range that contains both.
    package func spanning(_ other: KeyRange) -> KeyRange {
        let first = start.compareBytes(to: other.start) < 0 ? start : other.start
        guard let end = upperBound, let otherEnd = other.upperBound else { return KeyRange(first, .open) }
        return KeyRange(first, .before(end.compareBytes(to: otherEnd) < 0 ? otherEnd : end))
    }

    /// The parts of this range outside `other`, in key order.
    package func subtracting(_ other: KeyRange) -> [KeyRange] {
        guard intersection(other) != nil else { return [self] }
        let outside = [KeyRange([], .before(other.start)), other.upperBound.map { KeyRange($0, .open) }]
        return outside.compactMap { $0.flatMap(intersection) }
    }
}
