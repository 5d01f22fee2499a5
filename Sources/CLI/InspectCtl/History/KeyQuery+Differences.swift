import Ctl
import GoCompat
import History
import MVCC
import Presentation
import ProcessSupport
import StorageFiles

/// `diff`. Each method returns whether it has found a difference.
extension KeyQuery {
    /// Large, because each page scans the segments that have no key index yet. A server has a lower limit of its own.
    private static let differencesPerPage = 20_000

    /// Compares two points in time of one history.
    ///
    /// - Parameter isStrict: Whether to fail, rather than find no difference, if the user may read only some of the keys.
    package func printDifferences(from: Moment, to: Moment?, isBrief: Bool, isStrict: Bool = false) async throws -> Bool
    {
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
                line(difference.output(isJSON: isJSON, isBrief: isBrief))
                isEmpty = false
            }
        }
        if isEmpty, isStrict, history.isFiltered {
            // In v2, the history of every user but root is filtered, for the hidden keys.
            guard keys.space == .v2, case .cluster(let invocation) = source, let client = history as? HistoryClient
            else {
                throw CommandError(v3: "you may not read all keys with this prefix; name one that you may read")
            }
            try await V2Nodes(client.connection, console: invocation.console).requirePermission(
                forSubtree: keys.range.start, in: client.permissionCheck)
        }
        noteFiltering(history.isFiltered)
        if isEmpty { noteEmptyResult("No differences.") }
        return !isEmpty
    }

    /// Compares this query's source, as the earlier state, with another one. A nil moment is the last state.
    package func printDifferences(from: Moment?, with other: Source, at to: Moment?, isBrief: Bool) async throws -> Bool
    {
        var old: any KeyListing = try await listing(of: source, at: from)
        var new: any KeyListing = try await listing(of: other, at: to, in: other.isCluster ? old.keys.space : nil)
        // Each side has chosen v3 unless only v2 keys match there.
        if old.keys.space != new.keys.space {
            let v3: any KeyListing = old.keys.space == .v3 ? old : new
            let space: KeySpace = try await v3.page(from: v3.keys.range.start).found.isEmpty ? .v2 : .v3
            if space == .v3 { errorLine("note: these are the v3 keys; one side has only v2 keys: add --v2") }
            old = try await listing(of: source, at: from, in: space)
            new = try await listing(of: other, at: to, in: space)
        }
        let total: UInt64? = ProgressPrinter.isShown ? old.estimatedCount : nil
        var before: ListingCursor = ListingCursor(old)
        var after: ListingCursor = ListingCursor(new)
        var compared: UInt64 = 0
        var isEmpty: Bool = true
        var hasKeys: Bool = false
        while true {
            if before.needsPage || after.needsPage {
                ProgressPrinter.report("comparing keys", compared, total)
                try await before.readPage()
                try await after.readPage()
            }
            guard var key = before.first?.key ?? after.first?.key else { break }
            if let other = after.first?.key, other.compareBytes(to: key) < 0 { key = other }
            let oldState: KeyState? = before.first?.key == key ? before.first?.state : nil
            let newState: KeyState? = after.first?.key == key ? after.first?.state : nil
            if oldState != nil { before.advance() }
            if newState != nil { after.advance() }
            compared += oldState == nil ? 0 : 1
            hasKeys = true
            let difference: KeyDifference = KeyDifference(key, in: old.keys.space, from: oldState, to: newState)
            if difference.isUnchanged { continue }
            if oldState == nil || newState == nil, try await (oldState == nil ? old : new).omits(key) { continue }
            line(difference.output(isJSON: isJSON, isBrief: isBrief))
            isEmpty = false
        }
        if isEmpty {
            // Otherwise the user would miss new nodes.
            if let nodes = (new as? RewoundListing)?.nodes, nodes.isFiltered {
                try await nodes.requirePermission(forSubtree: new.keys.range.start)
            }
            let hint: String = other.isCluster && old.keys.space == .v3 ? " For the v2 key tree, add --v2." : ""
            noteEmptyResult(
                (hasKeys ? "No differences." : "Neither has a \(old.keys.space.name) key with this prefix.") + hint)
        }
        return !isEmpty
    }
}
