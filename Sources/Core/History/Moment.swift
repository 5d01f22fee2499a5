/// A point in the history: the WHEN of the command line.
package enum Moment: Hashable, Sendable {
    /// The state after this log entry.
    case index(UInt64)
    /// The state after the entry that made this v3 revision or v2 index.
    case revision(Int64)
    /// The state before the first entry with a later time, in nanoseconds since 1970 UTC. See `TimeSearch`.
    case time(Int64)

    /// The last recorded state, whatever the clocks of the client and the members say.
    package static let latest = Moment.time(.max)
}

/// The counters of the state after one log entry. The plan of a revert stores them under these names.
package struct HistoryPosition: Codable, Equatable, Sendable {
    package var index: UInt64
    /// The time of the last entry that had one, in nanoseconds since 1970 UTC; 0 if none had.
    package var time: Int64
    package var revision: Int64
    package var keysIndex: UInt64

    package init(index: UInt64, time: Int64, revision: Int64, keysIndex: UInt64) {
        self.index = index
        self.time = time
        self.revision = revision
        self.keysIndex = keysIndex
    }

    /// The v3 revision or the v2 index.
    package func revision(of space: KeySpace) -> Int64 { space == .v3 ? revision : Int64(clamping: keysIndex) }
}

/// A part of the history without gaps: every change after `start`, up to and including `end`.
package struct RetainedWindow: Codable, Equatable, Sendable {
    package var start: HistoryPosition
    package var end: HistoryPosition

    package init(start: HistoryPosition, end: HistoryPosition) {
        self.start = start
        self.end = end
    }

    /// Whether the state at `index` can be reconstructed.
    package func contains(_ index: UInt64) -> Bool { start.index <= index && index <= end.index }

    /// Whether the whole window is later than `moment`.
    package func starts(after moment: Moment, in space: KeySpace) -> Bool {
        switch moment {
        case .index(let index): start.index > index
        case .revision(let revision): start.revision(of: space) > revision
        // The state that an import starts from has no time.
        case .time(let time):
            start.time == 0 ? start.index > 0 && (end.time == 0 || end.time > time) : start.time > time
        }
    }
}

/// The reason why a query of the history has no result.
package enum HistoryError: Error, Equatable, Sendable {
    /// The query reaches before the retained history, or into a gap between these windows.
    case notRetained([RetainedWindow])
    /// The index or revision is later than this last position.
    case notYet(HistoryPosition)
    case unclearTime(UnclearTime)
    /// A file cannot be read; the text names it.
    case unreadable(String)
}

/// Differences in key order.
package struct DifferencePage: Equatable, Sendable {
    package var differences: [KeyDifference] = []
    /// The key at which the next page starts; nil on the last page.
    package var next: [UInt8]?

    package init(differences: [KeyDifference] = [], next: [UInt8]? = nil) {
        self.differences = differences
        self.next = next
    }
}

/// A place in the sequence of the selected changes.
package struct ChangeCursor: Equatable, Sendable {
    /// All changes up to this log index have been read.
    package var after: UInt64
    /// The number of selected changes of the next entry that have been read. It means the same only on the same member.
    package var skip: Int

    package init(after: UInt64, skip: Int = 0) {
        self.after = after
        self.skip = skip
    }
}

/// The size of a page. A page has at least one item, whatever its size.
package struct PageLimit: Sendable {
    package let items: Int
    package let bytes: Int

    package init(items: Int = 1000, bytes: Int = 4 << 20) {
        self.items = max(1, items)
        self.bytes = bytes
    }
}

extension [RetainedWindow] {
    /// Throws unless one window has every change after `start` and up to `end`.
    package func require(after start: UInt64, upTo end: UInt64) throws(HistoryError) {
        if let last, Swift.max(start, end) > last.end.index { throw .notYet(last.end) }
        guard contains(where: { $0.contains(start) && $0.contains(end) }) else { throw .notRetained(self) }
    }
}
