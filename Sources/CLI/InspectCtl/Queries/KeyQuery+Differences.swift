import History
import Presentation
import ProcessSupport
import StorageFiles

/// `diff`. Each method returns whether it has found a difference.
extension KeyQuery {
    /// Large, because each page scans the segments that have no key index yet. A server has a lower limit of its own.
    private static let differencesPerPage = 20_000

    /// Compares two points in time of one history.
    ///
    /// - Parameter isStrict: Whether to fail, rather than find no difference, if some of the keys are left out.
    package func printDifferences(from: Moment, to: Moment?, isBrief: Bool, isStrict: Bool = false) async throws -> Bool
    {
        let (history, keys) = try await openHistory(from: from, to: to, isStrict: isStrict)
        try history.requirePast(from, flag: "from")
        let start = try await history.index(since: from)
        // Unlike `now`, this fails if corruption hides the latest changes.
        let last = try await history.index(until: to ?? .latest)
        // That answer may come from a member that lags.
        let end = to == nil ? max(last, history.now.index) : last
        guard start <= end else { throw StorageError.rejected("--from is later than --to; exchange them") }
        var isEmpty = true
        var compared: UInt64 = 0
        try await history.visitDifferences(of: keys, after: start, upTo: end, pageSize: Self.differencesPerPage) {
            differences in
            compared += UInt64(differences.count)
            ProgressPrinter.report("comparing keys", compared)
            isEmpty = !print(differences, isBrief: isBrief) && isEmpty
            return true
        }
        if isEmpty && isStrict || history.omitsHidden { try await history.requireUnfiltered(keys) }
        if history.isFiltered { errorLine(PermissionCheck.filterNote) }
        if isEmpty { noteEmptyResult("No differences.", in: keys.space) }
        return !isEmpty
    }

    /// Compares this query's source, as the earlier state, with another one. A nil moment is the last state.
    package func printDifferences(from: Moment?, with other: any Source, at to: Moment?, isBrief: Bool, isStrict: Bool)
        async throws
        -> Bool
    {
        let keys: KeySelection = try await name.keys(
            in: [(source, .keys(at: from)), (other, .keys(at: to))], isStrict: isStrict)
        if case .time = from, source.traits.grows {
            try await source.history(in: keys.space, from: from, to: from, leadingTo: nil).requirePast(
                from, flag: "from")
        }
        let old: any KeyListing = try await source.listing(of: keys, at: from)
        let new: any KeyListing = try await other.listing(of: keys, at: to)
        let total: UInt64? = ProgressPrinter.isShown ? old.estimatedCount : nil
        var isEmpty: Bool = true
        var hasKeys: Bool = false
        ProgressPrinter.report("comparing keys", 0, total)
        try await old.visitDifferences(to: new) { differences, compared in
            ProgressPrinter.report("comparing keys", min(compared, total ?? .max), total)
            isEmpty = !print(differences, isBrief: isBrief) && isEmpty
            hasKeys = true
            return true
        }
        // Otherwise the user would miss new nodes.
        try await new.requireUnfiltered()
        guard isEmpty else { return true }
        noteEmptyResult(
            hasKeys ? "No differences." : "Neither has a \(keys.space.name) key with this prefix.", in: keys.space,
            beside: other)
        return false
    }

    /// Returns whether there was a difference.
    private func print(_ differences: [KeyDifference], isBrief: Bool) -> Bool {
        let changed: [KeyDifference] = differences.filter { !$0.isUnchanged }
        for difference in changed { line(difference.output(isJSON: isJSON, isBrief: isBrief)) }
        return !changed.isEmpty
    }
}
