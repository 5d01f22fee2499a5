import Algorithms
import Codec
import History
import MVCC
import Raft
import V2Store

/// Finds the values that an open segment already has, so that a change can refer to them instead of repeating them.
struct SegmentValues {
    /// A key's state, with a number that grows with each change in its key space: the MVCC change number, or the v2 index.
    struct Version {
        let number: Int64
        let state: KeyState
    }

    /// Where a row of `changes` has one of its values.
    enum Place {
        case row([UInt8])
        case entryValue
        case entryOptions(Range<Int>)
        /// The new value of this row, which is never such a reference itself.
        case change(Int64)

        var bytes: [UInt8]? { if case .row(let bytes) = self { bytes } else { nil } }
        var range: Range<Int>? { if case .entryOptions(let range) = self { range } else { nil } }
        var change: Int64? { if case .change(let change) = self { change } else { nil } }
    }

    private struct Stored {
        let version: Int64
        let change: Int64
        /// Tells the values apart if several v2 nodes have one index; 0 for v3.
        let sum: UInt64
    }

    /// Each ordered by version.
    private var stored: [KeySpace: [Stored]] = [:]
    private var transaction: (index: UInt64, valueRanges: [[UInt8]: [Range<Int>]])?

    /// A reference to a shorter value saves too little for the lookups that it costs.
    private static let minReferencedBytes = 32
    /// SQLite loads all of `log.options` to read a part, so a value that is a smaller fraction of them is repeated.
    private static let maxReadAmplification = 256

    /// Chooses the places for the values of the row `change`, which the caller must then insert.
    mutating func place(before: Version?, after: Version?, of key: [UInt8], in space: KeySpace, change: Int64, entry: LogEntry)
        -> (before: Place?, after: Place?)
    {
        let earlier = before.flatMap { find($0, in: space) }
        let previous = earlier.map(Place.change) ?? before.map { Place.row($0.state.value) }
        guard let after else { return (previous, nil) }
        let value = after.state.value
        guard value.count >= Self.minReferencedBytes else {
            return (previous, value == entry.payload.value ? .entryValue : .row(value))
        }
        let isUnchanged = before.map { $0.state.value.compareBytes(to: value) == 0 } ?? false
        let holder = isUnchanged ? earlier ?? change : change
        if after.number > stored[space]?.last?.version ?? 0 {
            stored[space, default: []].append(Stored(version: after.number, change: holder, sum: Self.sum(of: value, in: space)))
        }
        return (isUnchanged ? .change(holder) : previous, holder == change ? place(value, of: key, in: entry) : .change(holder))
    }

    private func find(_ version: Version, in space: KeySpace) -> Int64? {
        let all = stored[space] ?? []
        guard let found = all.dropFirst(all.partitioningIndex { $0.version >= version.number }).first else { return nil }
        return found.version == version.number && found.sum == Self.sum(of: version.state.value, in: space) ? found.change : nil
    }

    private static func sum(of value: [UInt8], in space: KeySpace) -> UInt64 { space == .v2 ? StateHash.sum(of: value) : 0 }

    private mutating func place(_ value: [UInt8], of key: [UInt8], in entry: LogEntry) -> Place {
        let options = entry.payload.options
        if value == entry.payload.value { return .entryValue }
        guard options.count / Self.maxReadAmplification <= value.count else { return .row(value) }
        if transaction?.index != entry.index.value { transaction = (entry.index.value, MVCCCodec.valueRanges(in: entry.payload)) }
        let range = transaction?.valueRanges[key]?.first { range in
            options[range].withUnsafeBytes { part in value.withUnsafeBytes { part.compareBytes(to: $0) == 0 } }
        }
        return range.map(Place.entryOptions) ?? .row(value)
    }
}
