import Ctl
import GoCompat
import History
import InspectProto
import OperatorText
import Presentation
import ProcessSupport
import Recovery
import StorageFiles

/// `history`, `diff` and `du` of both `etclitectl` and `etcliteutl`, which only parse the flags.
package struct KeyQuery {
    package enum Source {
        case cluster(V3.Invocation)
        case files(FileSource)
    }

    /// Large, because each page scans the segments that have no key index yet. A server has a lower limit of its own.
    private static let differencesPerPage = 20_000

    private let name: KeyArgument
    private let source: Source
    private let isJSON: Bool
    private let line: (String) -> Void
    private let errorLine: (String) -> Void

    package init(
        _ name: KeyArgument, in source: Source, isJSON: Bool, line: @escaping (String) -> Void,
        errorLine: @escaping (String) -> Void
    ) {
        self.name = name
        self.source = source
        self.isJSON = isJSON
        self.line = line
        self.errorLine = errorLine
    }

    /// Prints what is retained even if the query reaches beyond it, and fails afterwards.
    ///
    /// - Parameters:
    ///   - limit: 0 for all changes.
    ///   - path: A new SQLite file, which gets the changes instead of standard output.
    package func printHistory(
        since: Moment?, until: Moment?, filter: ChangeFilter, limit: Int, isBrief: Bool, into path: String? = nil
    ) async throws {
        if path == "" || path == "-" { throw StorageError.rejected("--into needs the name of a new file") }
        if path != nil, isBrief { throw StorageError.rejected("--into always writes the values; omit --brief") }
        let export = try path.map(HistoryExport.init)
        let history = try await openHistory(from: since, to: until)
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
        let limit = limit == 0 ? Int.max : limit
        var count = 0
        for (start, end) in ranges where start < end && count < limit {
            // A member that ignores the filter would need a request for every few changes.
            let pageSize = filter.isEmpty ? limit - count : Int.max
            var failure: StorageError?
            try await history.visitChanges(
                of: name.keys(in: history.space), matching: filter, after: start, upTo: end, pageSize: pageSize
            ) { change in
                if let export {
                    do throws(StorageError) { try export.append(change) } catch { failure = error }
                } else {
                    line(change.output(isJSON: isJSON, isBrief: isBrief))
                }
                count += 1
                return count < limit && failure == nil
            }
            if let failure { throw failure }
        }
        noteFiltering(history.isFiltered)
        if shortfall != nil, since == nil { try history.requireUsableHistory(hasFoundChanges: count > 0) }
        if let export, let path {
            try export.finish()
            let summary: JSONValue = ["file": path, "changes": count]
            line(isJSON ? summary.line : "Wrote \(count) \(count == 1 ? "change" : "changes") to \(path).")
        }
        if let unreadableEnd { throw unreadableEnd }
        if let shortfall {
            guard since == nil else { throw shortfall }
            errorLine("The retained history is \(await history.allWindows().text).")
        }
        guard count == 0 else { return }
        var text = ranges.count > 1 ? "No changes were recorded, but the history has a gap." : "No changes."
        if !filter.isEmpty { text = "No changes match the filters." }
        noteEmptyResult(text + (name.isPrefix ? "" : " For the keys below it, add --prefix."))
    }

    /// The ranges of log indexes to read, some of which may be empty, and the reason if they do not cover the query.
    private static func retainedRanges(of history: any HistorySource, since: Moment?, upTo end: UInt64) async throws
        -> (ranges: [(start: UInt64, end: UInt64)], shortfall: (any Error)?)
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

    package func printDifferences(from: Moment, to: Moment?) async throws {
        let history = try await openHistory(from: from, to: to)
        if history.isInFuture(from) { errorLine("--from is in the future; check its date and time zone.") }
        let start = try await history.index(since: from)
        // Unlike `now`, this fails if corruption hides the latest changes.
        let last = try await history.index(until: to ?? .latest)
        // That answer may come from a member that lags.
        let end = to == nil ? max(last, history.now.index) : last
        guard start <= end else { throw StorageError.rejected("--from is later than --to; exchange them") }
        var isEmpty = true
        var compared: UInt64 = 0
        let keys = name.keys(in: history.space)
        try await history.visitDifferences(of: keys, after: start, upTo: end, pageSize: Self.differencesPerPage) {
            differences in
            compared += UInt64(differences.count)
            ProgressPrinter.report("comparing keys", compared)
            for difference in differences where !difference.isUnchanged {
                line(isJSON ? difference.json.line : difference.text)
                isEmpty = false
            }
        }
        noteFiltering(history.isFiltered)
        if isEmpty { noteEmptyResult("No differences.") }
    }

    package func printUsage(at moment: Moment?, depth: Int) async throws {
        func emptyUsage(of keys: KeySelection) -> PrefixUsage {
            PrefixUsage(prefix: keys.subtree.map { $0 + [UInt8(ascii: "/")] } ?? keys.range.start, depth: depth)
        }
        switch source {
        case .files(let files):
            try files.read(name, at: moment) { view, keys, index in
                print(
                    try view.usage(of: keys, at: index, emptyUsage(of: keys), progress: files.progress), of: keys.space)
            }
        case .cluster(let invocation):
            guard moment == nil else {
                throw CommandError(usage: "a cluster counts only its present keys; for --at, add --source")
            }
            let keys = name.keys(in: invocation.keySpace)
            let client = try await InspectClient(invocation, usesToken: keys.space == .v3)
            var request = Inspect.Request(keys)
            request.depth = depth
            var usage = emptyUsage(of: keys)
            var isFiltered = false
            var cursors: Set<[UInt8]> = []
            repeat {
                let (part, endpoint): (Inspect.Usage, _) = try await client.callAny(
                    Inspect.Query.usage.path(in: keys.space), request)
                if let next = part.next, !cursors.insert(Array(next)).inserted {
                    throw HistoryClient.noProgress(at: endpoint)
                }
                part.add(to: &usage)
                ProgressPrinter.report("counting keys", UInt64(clamping: usage.report.total.keys))
                request.cursor = part.next
                isFiltered = isFiltered || part.isFiltered
            } while request.cursor != nil
            print(usage.report, of: keys.space)
            noteFiltering(isFiltered)
        }
    }

    private func print(_ report: UsageReport, of space: KeySpace) {
        line(isJSON ? report.json.adding(["api": space.name]).line : report.text)
        if report.total.keys == 0 { noteEmptyResult("No keys.") }
    }

    private func openHistory(from start: Moment?, to end: Moment?) async throws -> any HistorySource {
        switch source {
        case .cluster(let invocation): try await HistoryClient(invocation, space: invocation.keySpace)
        case .files(let files): try files.history(of: name, from: start, to: end)
        }
    }

    private func noteFiltering(_ isFiltered: Bool) {
        if isFiltered { errorLine("Keys that you may not read are left out.") }
    }

    private func noteEmptyResult(_ text: String) {
        guard !isJSON else { return }
        // Each API has its own users, so a cluster is asked about one store only.
        guard case .cluster(let invocation) = source, invocation.keySpace == .v3 else { return errorLine(text) }
        errorLine(text + " For the v2 key tree, add --v2.")
    }
}
