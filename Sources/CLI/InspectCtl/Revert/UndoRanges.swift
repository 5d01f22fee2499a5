import History

/// The ranges of log indexes in which a revert, and no other client, changed the selected keys.
enum UndoRanges {
    /// - Parameter revisions: The v3 revisions or v2 indexes of the revert's writes, in order.
    static func find(_ revisions: [Int64], of keys: KeySelection, in history: HistoryClient) async throws
        -> [(to: UInt64, until: UInt64)]
    {
        guard let first = revisions.first, let last = revisions.last else { return [] }
        try await history.refresh()
        let start = max(try await history.position(at: .revision(first)).index, 1) - 1
        let end = try await history.position(at: .revision(last)).index
        try await history.require(after: start, upTo: end)
        if last &- first == revisions.count - 1 { return [(start, end)] }
        let own = Set(revisions)
        var ranges: [(to: UInt64, until: UInt64)] = []
        var followsOwn = false
        try await history.visitChanges(of: keys, after: start, upTo: end) { changes in
            for change in changes {
                let isOwn = own.contains(change.revision)
                if isOwn { ranges.append((followsOwn ? ranges.removeLast().to : max(change.index, 1) - 1, change.index)) }
                followsOwn = isOwn
            }
            return true
        }
        return ranges
    }
}
