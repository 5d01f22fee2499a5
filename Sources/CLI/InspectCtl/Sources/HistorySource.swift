import Archiving
import FoundationEssentials
import History
import OperatorText
import Presentation
import ProcessSupport
import StorageFiles

/// The changes of one key store in a `Source`, whose errors its methods throw.
package protocol HistorySource: AnyObject {
    var traits: SourceTraits { get }
    var space: KeySpace { get }
    /// The last state that the source has.
    var now: HistoryPosition { get }
    /// Whether a selection so far included keys that the user may not read.
    var isFiltered: Bool { get }
    /// Whether a hidden v2 key was among those.
    var omitsHidden: Bool { get }
    /// The cluster's ID, and its TTL clock in nanoseconds. Both are 0 unless the source is live.
    var clusterID: UInt64 { get }
    var ttlNow: Int64 { get }
    /// All retained windows up to `now`, in ascending order.
    func allWindows() async -> [RetainedWindow]
    /// Resolves a moment. A time after the last entry gives `now`.
    func position(at moment: Moment) async throws -> HistoryPosition
    func isInFuture(_ moment: Moment) -> Bool
    /// Throws unless the source has every change after `start` and up to `end`.
    func require(after start: UInt64, upTo end: UInt64) async throws
    /// Throws if a query for all that is retained would mislead, because the history is turned off or unreadable.
    func requireUsableHistory(hasFoundChanges: Bool) throws
    /// Passes the matching changes of the entries after `start` and up to `end` to `body`, until it returns false.
    func visitChanges(
        of keys: KeySelection, matching filter: ChangeFilter, after start: UInt64, upTo end: UInt64, pageSize: Int?,
        _ body: (KeyChange) -> Bool
    ) async throws
    /// The last `count` of those changes, oldest first.
    func lastChanges(
        _ count: Int, of keys: KeySelection, matching filter: ChangeFilter, after start: UInt64, upTo end: UInt64
    )
        async throws -> [KeyChange]
    /// Passes pages of the keys that those entries changed to `body`, until it returns false. They include keys whose
    /// changes cancel out. `last.before` of a difference is not meaningful.
    func visitDifferences(
        of keys: KeySelection, after start: UInt64, upTo end: UInt64, pageSize: Int?,
        _ body: ([KeyDifference]) async throws -> Bool
    ) async throws
    /// Lists v3 keys from what is open. An archive may thus lack the base snapshot for it.
    func listing(of keys: KeySelection, at index: UInt64) async throws -> any KeyListing
    /// Throws unless the user could read all of these keys so far.
    func requireUnfiltered(_ keys: KeySelection) async throws
    /// Announces a listing of all that the user may see. Its start may move, as each v2 write displaces an event.
    func listFromEarliest()
    /// Advances `now`, if the source grows.
    func refresh() async throws
    /// Prints a note for the operator.
    func note(_ text: String)

    /// Closes the files of a running directory, whose WAL grows while they are open. Call it before waiting; a query
    /// reopens them.
    func pause()
}

extension HistorySource {
    package var isFiltered: Bool { false }
    package var omitsHidden: Bool { false }
    package var clusterID: UInt64 { 0 }
    package var ttlNow: Int64 { 0 }

    package func pause() {}
    package func refresh() {}
    package func requireUnfiltered(_ keys: KeySelection) {}
    package func listFromEarliest() {}
    package func requireUsableHistory(hasFoundChanges: Bool) {}

    package func reportProgress(at index: UInt64, after start: UInt64, upTo end: UInt64) {
        ProgressPrinter.report("reading entries", max(index, start) - start, max(end, start) - start)
    }

    package func isInFuture(_ moment: Moment) -> Bool {
        guard case .time(let time) = moment, moment != .latest else { return false }
        return time > max(now.time, Int64(Date().timeIntervalSince1970 * 1e9))
    }

    package func requirePast(_ moment: Moment?, flag: String) throws(StorageError) {
        if moment.map(isInFuture) == true {
            throw .rejected("--\(flag) is in the future; check its date and time zone")
        }
    }

    /// Resolves the moment after which changes are listed, which may be before the first entry. An ambiguous time gives
    /// its earliest meaning, so that the listing omits nothing.
    package func index(since moment: Moment) async throws -> UInt64 {
        do { return try await position(at: moment).index } catch let error as HistoryError {
            if let index = error.initialIndex { return index }
            guard let earliest = error.ambiguousIndexes.first else { throw error }
            note(UnclearTime.widenedListingNote(index: earliest, isStart: true))
            return min(earliest, now.index)
        }
    }

    /// Resolves the moment up to which changes are listed. An ambiguous time gives its latest meaning.
    package func index(until moment: Moment) async throws -> UInt64 {
        do { return try await position(at: moment).index } catch let error as HistoryError {
            guard let latest = error.ambiguousIndexes.last.map({ min($0, now.index) }) else { throw error }
            note(UnclearTime.widenedListingNote(index: latest, isStart: false))
            return latest
        }
    }

    /// Throws for an ambiguous time, for a command that writes the state of that moment. It leaves other errors to the
    /// query.
    package func requireUnambiguous(_ moment: Moment?) async throws {
        guard let moment, case .time = moment else { return }
        do { _ = try await position(at: moment) } catch {
            if (error as? HistoryError)?.ambiguousIndexes.isEmpty == false { throw error }
        }
    }

    /// Like `index(since:)`, but moves a moment that is not retained to the start of the next window.
    package func retainedIndex(since moment: Moment?) async throws -> (index: UInt64, isExact: Bool) {
        guard let moment else {
            listFromEarliest()
            return (0, true)
        }
        do { return (try await index(since: moment), true) } catch HistoryError.notRetained {
            let windows = await allWindows()
            guard let later = windows.first(where: { $0.starts(after: moment, in: space) }) else {
                throw HistoryError.notRetained(windows)
            }
            return (later.start.index, false)
        }
    }

    package func visitChanges(of keys: KeySelection, after start: UInt64, upTo end: UInt64, _ body: (KeyChange) -> Void)
        async throws
    {
        try await visitChanges(of: keys, matching: ChangeFilter(), after: start, upTo: end, pageSize: nil) {
            body($0)
            return true
        }
    }

    /// The parts of the retained windows that lie after `start` and up to `end`.
    package func retainedRanges(after start: UInt64 = 0, upTo end: UInt64 = .max) async -> [(
        start: UInt64, end: UInt64
    )] {
        await allWindows().map { (max($0.start.index, start), min($0.end.index, end)) }.filter { $0.0 < $0.1 }
    }

    package func hasChange(of keys: KeySelection, after start: UInt64, upTo end: UInt64) async throws -> Bool {
        var isFound: Bool = false
        try await visitDifferences(of: keys, after: start, upTo: end, pageSize: 1) {
            isFound = !$0.isEmpty
            return !isFound
        }
        return isFound
    }

    package func hasRetainedChange(of keys: KeySelection) async throws -> Bool {
        for (start, end) in await retainedRanges() where try await hasChange(of: keys, after: start, upTo: end) {
            return true
        }
        return false
    }

    /// Visits the changes in `retainedRanges`.
    package func visitRetainedChanges(
        of keys: KeySelection, after start: UInt64 = 0, upTo end: UInt64 = .max, _ body: (KeyChange) -> Void
    )
        async throws
    {
        for range in await retainedRanges(after: start, upTo: end) {
            try await visitChanges(of: keys, after: range.start, upTo: range.end, body)
        }
    }
}
