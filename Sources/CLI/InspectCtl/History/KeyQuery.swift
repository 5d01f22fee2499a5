import Ctl
import GoCompat
import History
import InspectProto
import OperatorText
import Presentation
import ProcessSupport
import Recovery
import StorageFiles

/// `history`, `diff`, `du` and `dump` of both `etclitectl` and `etcliteutl`, which only parse the flags.
package struct KeyQuery {
    package enum Source {
        case cluster(V3.Invocation)
        case files(FileSource)

        var isCluster: Bool { if case .cluster = self { true } else { false } }
    }

    private static let notableOldBytes: Int64 = 1_000_000

    let name: KeyArgument
    let source: Source
    let isJSON: Bool
    let line: (String) -> Void
    let errorLine: (String) -> Void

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
    ///   - last: The number of the newest changes to print; nil for all.
    ///   - path: A new SQLite file, which gets the changes instead of standard output.
    package func printHistory(
        since: Moment?, until: Moment?, filter: ChangeFilter, limit: Int, last: Int?, isBrief: Bool,
        into path: String? = nil
    ) async throws {
        if path != nil, isBrief { throw StorageError.rejected("--into always writes the values; omit --brief") }
        let export = try path.map(TableExport.history)
        var since: Moment? = since
        if let last, since == nil { since = try await archiveStart(ofLast: last, matching: filter, until: until) }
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
        var skipped: Int = 0
        if let last {
            let search: NewestChanges = NewestChanges(
                history, keys: name.keys(in: history.space), filter: filter, namesStart: since != nil)
            if let start = try await search.start(ofLast: last, in: ranges) {
                // A gap among the newest changes still matters, but one before them does not.
                if ranges.contains(where: { $0.start <= start.after && $0.end == end }) { shortfall = nil }
                ranges = ranges.map { (max($0.start, start.after), $0.end) }
                skipped = start.skip
            }
            if since == nil { history.listFromEarliest() }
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
                guard skipped == 0 else {
                    skipped -= 1
                    return true
                }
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
        noteEmptyResult(text + (name.isPrefix ? "" : " For the keys below it, add --prefix."))
    }

    /// A moment before the newest changes in an archive, so that its older files need not be fetched. Nil if all are needed.
    private func archiveStart(ofLast count: Int, matching filter: ChangeFilter, until: Moment?) async throws -> Moment?
    {
        guard case .files(let files) = source, files.isArchive,
            let end = try? await files.history(of: name, from: until ?? .latest, to: until).index(
                until: until ?? .latest)
        else { return nil }
        var entries: UInt64 = UInt64(count)
        // Whatever fails here is reported by the query of the whole archive.
        while entries < end, let history = try? files.history(of: name, from: .index(end - entries), to: until) {
            let search: NewestChanges = NewestChanges(
                history, keys: name.keys(in: history.space), filter: filter, namesStart: true)
            guard let found = try? await search.count(after: end - entries, upTo: end, limit: count) else { return nil }
            if found >= count { return .index(end - entries) }
            entries = entries > end / 4 ? end : entries * 4
        }
        return nil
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

    package func printUsage(at moment: Moment?, depth: Int) async throws {
        func emptyUsage(of keys: KeySelection) -> PrefixUsage {
            PrefixUsage(prefix: keys.subtree.map { $0 + [UInt8(ascii: "/")] } ?? keys.range.start, depth: depth)
        }
        switch source {
        case .files(let files):
            try files.read(name, at: moment) { view, keys, index in
                print(
                    try view.usage(
                        of: keys, at: index, emptyUsage(of: keys), withOldRevisions: moment == nil,
                        progress: files.progress), of: keys.space)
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
            var permissionCheck: PermissionCheck = PermissionCheck()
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
                try permissionCheck.notePage(of: keys, isFiltered: part.isFiltered, part.permissions)
            } while request.cursor != nil
            print(usage.report, of: keys.space)
            noteFiltering(permissionCheck.isFiltered)
        }
    }

    private func print(_ report: UsageReport, of space: KeySpace) {
        line(isJSON ? report.json.adding(["api": space.name]).line : report.text)
        if report.total.keys == 0 { noteEmptyResult("No keys.") }
        if !isJSON, report.total.oldBytes > max(report.total.bytes, Self.notableOldBytes) {
            errorLine(
                "Old revisions take most of this space. A compaction removes them: see etclitectl compaction --help.")
        }
    }

    func openHistory(from start: Moment?, to end: Moment?) async throws -> any HistorySource {
        switch source {
        case .cluster(let invocation): try await HistoryClient(invocation, space: invocation.keySpace)
        case .files(let files): try files.history(of: name, from: start, to: end)
        }
    }

    func noteFiltering(_ isFiltered: Bool) {
        if isFiltered { errorLine("Keys that you may not read are left out.") }
    }

    func noteEmptyResult(_ text: String) {
        guard !isJSON else { return }
        // Each API has its own users, so a cluster is asked about one store only.
        guard case .cluster(let invocation) = source, invocation.keySpace == .v3 else { return errorLine(text) }
        errorLine(text + " For the v2 key tree, add --v2.")
    }
}
