import GoCompat
import History
import OperatorText
import Presentation
import StorageFiles

/// `history`.
extension KeyQuery {
    private typealias IndexRange = (start: UInt64, end: UInt64)

    /// Prints what is retained even if the query reaches beyond it, and fails afterwards.
    ///
    /// - Parameters:
    ///   - limit: 0 for all changes.
    ///   - last: The number of the newest changes to print; nil for all.
    ///   - path: A new SQLite file, which gets the changes instead of standard output.
    package func printHistory(
        since: Moment?, until: Moment?, filter: ChangeFilter, limit: Int, last: Int?, isBrief: Bool,
        into path: String? = nil
    ) async throws {
        if path != nil, isBrief { throw StorageError.rejected("--into always writes the values; omit --brief") }
        let export = try path.map(ObjectTable.history)
        var since: Moment? = since
        if let last, since == nil { since = try await archiveStart(ofLast: last, matching: filter, until: until) }
        let (history, keys) = try await openHistory(from: since, to: until)
        if let since, history.isInFuture(since) { errorLine("--since is in the future; check its date and time zone.") }
        let end = if let until { try await history.index(until: until) } else { history.now.index }
        var (ranges, shortfall) = try await Self.retainedRanges(of: history, since: since, upTo: end)
        var unreadableEnd: HistoryError?
        if until == nil {
            // Unlike `now`, this fails if an unreadable file hides the latest changes.
            do { _ = try await history.index(until: .latest) } catch HistoryError.unreadable(let reason) {
                unreadableEnd = .unreadable(reason)
            } catch { if since != nil { shortfall = shortfall ?? error } }
        }
        var count = 0
        var failure: StorageError?
        let limit = limit == 0 ? Int.max : limit
        func print(_ change: KeyChange) -> Bool {
            if let export {
                do throws(StorageError) { try export.append(change) } catch { failure = error }
            } else {
                line(change.output(isJSON: isJSON, isBrief: isBrief))
            }
            count += 1
            return count < limit && failure == nil
        }
        if let last {
            let newest = try await Self.newest(
                last, of: keys, matching: filter, in: history, ranges, namesStart: since != nil)
            // A gap among the newest changes still matters, but one before them does not.
            if newest.count == last, ranges.contains(where: { $0.start < newest[0].index && $0.end == end }) {
                shortfall = nil
            }
            _ = newest.allSatisfy(print)
        }
        for (start, end) in ranges where start < end && count < limit && last == nil && failure == nil {
            // A member that ignores the filter would need a request for every few changes.
            try await history.visitChanges(
                of: keys, matching: filter, after: start, upTo: end, pageSize: filter.isEmpty ? limit - count : Int.max,
                print)
        }
        if let failure { throw failure }
        if history.isFiltered { errorLine(PermissionCheck.filterNote) }
        if shortfall != nil, since == nil { try history.requireUsableHistory(hasFoundChanges: count > 0) }
        if let export, let path {
            try export.finish(errorLine)
            let summary: JSONValue = ["file": path, "changes": count, "undecoded": export.undecodedCount]
            line(isJSON ? summary.line : "Wrote \(counted(count, "change")) to \(path).")
        }
        if let unreadableEnd { throw unreadableEnd }
        if let shortfall {
            guard since == nil else { throw shortfall }
            errorLine("The retained history is \(await history.allWindows().text).")
        }
        guard count == 0 else { return }
        var text = ranges.count > 1 ? "No changes were recorded, but the history has a gap." : "No changes."
        if !filter.isEmpty { text = "No changes match the filters." }
        noteEmptyResult(text + (name.isPrefix ? "" : " For the keys below it, add --prefix."), in: keys.space)
    }

    /// Searches growing ranges from the end, so that the cost does not depend on the length of the history.
    ///
    /// - Parameter namesStart: Whether the ranges begin at a moment that the user has given.
    private static func newest(
        _ count: Int, of keys: KeySelection, matching filter: ChangeFilter, in history: any HistorySource,
        _ ranges: [IndexRange], namesStart: Bool
    ) async throws -> [KeyChange] {
        var found: [KeyChange] = []
        var entries: UInt64 = UInt64(count)
        for (first, last) in ranges.reversed() {
            var end: UInt64 = last
            while end > first, found.count < count {
                let start: UInt64 = end - min(entries, end - first)
                if !namesStart { history.listFromEarliest() }
                found =
                    try await history.lastChanges(
                        count - found.count, of: keys, matching: filter, after: start, upTo: end) + found
                entries = UInt64(clamping: 2 * UInt128(entries))
                end = start
            }
        }
        return found
    }

    /// A moment before the newest changes in an archive, so that its older files need not be fetched. Nil if all are needed.
    private func archiveStart(ofLast count: Int, matching filter: ChangeFilter, until: Moment?) async throws -> Moment?
    {
        // Only the whole archive can show that v3 has no match.
        let keys: KeySelection = name.keys(in: source.namedSpace ?? .v3)
        guard source.traits.opensInParts,
            let end = try? await source.history(in: keys.space, from: until ?? .latest, to: until, leadingTo: nil)
                .index(until: until ?? .latest)
        else { return nil }
        var entries: UInt64 = UInt64(count)
        // Whatever fails here is reported by the query of the whole archive.
        while entries < end,
            let history = try? await source.history(
                in: keys.space, from: .index(end - entries), to: until, leadingTo: nil),
            let found = try? await history.lastChanges(
                count, of: keys, matching: filter, after: end - entries, upTo: end)
        {
            if found.count == count { return .index(end - entries) }
            entries = entries > end / 4 ? end : entries * 4
        }
        return nil
    }

    /// The ranges of log indexes to read, some of which may be empty, and the reason if they do not cover the query.
    private static func retainedRanges(of history: any HistorySource, since: Moment?, upTo end: UInt64) async throws
        -> (ranges: [IndexRange], shortfall: (any Error)?)
    {
        var start: UInt64 = 0
        if let since {
            do { start = try await history.index(since: since) } catch let error as HistoryError {
                if case .unclearTime = error { throw error }
                // A moment that cannot be resolved lies before a window, so the windows that start later are wanted
                // whole.
                let later = await history.allWindows().filter { $0.starts(after: since, in: history.space) }
                return (later.map { ($0.start.index, min($0.end.index, end)) }, error)
            }
        } else {
            history.listFromEarliest()
        }
        guard start <= end else { throw StorageError.rejected("--since is later than --until; exchange them") }
        do { try await history.require(after: start, upTo: end) } catch {
            return (await history.allWindows().map { (max($0.start.index, start), min($0.end.index, end)) }, error)
        }
        return ([(start, end)], nil)
    }
}
