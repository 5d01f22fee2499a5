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

    /// Creates a range from its wire form: an empty `rangeEnd` means only `key`, and a single zero byte means all keys from `key`
    /// on.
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
}
