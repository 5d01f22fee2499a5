import Ctl
import FoundationEssentials
import History
import InspectCtl
import InspectProto
import MVCC

/// Consecutive keys to revert, with all that the planner needs from the history.
struct RevertPage {
    /// In key order.
    var undone: [KeyDifference]
    /// The last change after `--until`, by key.
    var later: [[UInt8]: KeyChange] = [:]
}

/// Reads the keys that changed after `--to` and up to `--until` from the history, a page at a time.
///
/// The cluster's own history also gives each key's present state, so the cost depends on the changed keys and not on
/// the size of the store.
struct RevertSource {
    let history: any HistorySource
    let keys: KeySelection
    let to: UInt64
    let until: UInt64
    /// Set if `history` is not the cluster's own.
    var present: PresentStates?

    var isBackup: Bool { !history.traits.hasHistory }

    var subject: RevertPlan.Subject {
        RevertPlan.Subject(
            cluster: present?.clusterID ?? history.clusterID,
            api: keys.space.rawValue, key: Data(keys.range.start), rangeEnd: Data(keys.range.rangeEnd),
            isFromFiles: present != nil)
    }

    /// Whether the history has a change of a selected key, at any moment.
    func hasAnyChange() async throws -> Bool {
        if try await history.hasChange(of: keys, after: to, upTo: until) { return true }
        return try await history.hasRetainedChange(of: keys)
    }

    /// Whether the preview already showed this later change.
    func isPreviewed(_ change: KeyChange, previewIndex: UInt64) -> Bool {
        present.map { change.revision <= $0.revision } ?? (change.index <= previewIndex)
    }

    /// Visits the pages as of `history.now`.
    func visitPages(_ body: (RevertPage) async throws -> Void) async throws {
        try await history.visitDifferences(of: keys, after: to, upTo: until, pageSize: nil) { differences in
            var page = RevertPage(undone: differences.filter { !$0.isUnchanged })
            if let present {
                // Only the files can show that a key was created and deleted again.
                for range in await history.retainedRanges(after: until) {
                    try await addChanges(after: range.start, upTo: range.end, to: &page)
                }
                try await present.addChanges(to: &page, isAllNewer: isBackup)
            } else {
                try await addChanges(after: until, upTo: history.now.index, to: &page)
            }
            try await body(page)
            return true
        }
    }

    /// Adds the changes since `index`, as far as they are retained. Returns false if some are not, so that only the
    /// guards of the writes find them. The guard "absent" also holds for a key that was created and deleted again.
    func update(_ page: inout RevertPage, since index: UInt64) async throws -> Bool {
        if let present {
            try await present.addChanges(to: &page, isAllNewer: isBackup)
            return true
        }
        try await history.refresh()
        let isWhole = (try? await history.require(after: index, upTo: history.now.index)) != nil
        let start = isWhole ? index : max(index, await history.allWindows().last?.start.index ?? 0)
        do { try await addChanges(after: start, upTo: history.now.index, to: &page) } catch HistoryError.notRetained {
            return false
        }
        return start == index
    }

    private func addChanges(after start: UInt64, upTo end: UInt64, to page: inout RevertPage) async throws {
        guard let first = page.undone.first, let last = page.undone.last else { return }
        var range = keys.resuming(at: first.key)
        range.range.end = .before(last.key + [0])
        let byKey = Dictionary(page.undone.map { ($0.key, $0) }) { first, _ in first }
        try await history.visitDifferences(of: range, after: start, upTo: end, pageSize: nil) { differences in
            for later in differences {
                if let undone = byKey[later.key] {
                    page.later[later.key] = try await completed(later.last, for: undone)
                }
            }
            return true
        }
    }

    /// A difference omits the state before its last change. The planner needs it if a v2 node changed its kind and is
    /// gone now.
    private func completed(_ later: KeyChange, for undone: KeyDifference) async throws -> KeyChange {
        var later = later
        later.before = nil
        guard later.after == nil, let before = undone.before, let after = undone.after,
            before.isDirectory != after.isDirectory
        else { return later }
        let key = KeySelection(keys.space, KeyRange(later.key))
        try await history.visitChanges(of: key, after: max(later.index, 1) - 1, upTo: later.index) { later = $0 }
        return later
    }

    /// Finds the lost directories in and above the selection, whether or not their own changes are undone.
    func lostDirectories() async throws -> LostDirectories {
        var lost = LostDirectories()
        guard keys.space == .v2 else { return lost }
        let ancestors = LostDirectories.ancestors(of: keys.range.start).map { KeySelection(.v2, KeyRange($0)) }
        for selection in [keys] + ancestors {
            do {
                try await history.visitDifferences(of: selection, after: to, upTo: history.now.index, pageSize: nil) {
                    for difference in $0 { lost.add(difference) }
                    return true
                }
            } catch let error as CommandError
                where selection != keys && error == CommandError(v3: Inspect.Failure.denied.message)
            {
                lost.isComplete = false
            }
        }
        if history.isFiltered { lost.isComplete = false }
        return lost
    }

    /// The ranges of log indexes in which a revert, and no other client, changed the selected keys.
    ///
    /// - Parameter revisions: The v3 revisions or v2 indexes of the revert's writes, in order.
    func undoRanges(of revisions: [Int64]) async throws -> [(to: UInt64, until: UInt64)] {
        guard let first = revisions.first, let last = revisions.last else { return [] }
        try await history.refresh()
        let start = max(try await history.position(at: .revision(first)).index, 1) - 1
        let end = try await history.position(at: .revision(last)).index
        try await history.require(after: start, upTo: end)
        if last &- first == revisions.count - 1 { return [(start, end)] }
        let own = Set(revisions)
        var ranges: [(to: UInt64, until: UInt64)] = []
        var followsOwn = false
        try await history.visitChanges(of: keys, after: start, upTo: end) { change in
            let isOwn = own.contains(change.revision)
            if isOwn { ranges.append((followsOwn ? ranges.removeLast().to : max(change.index, 1) - 1, change.index)) }
            followsOwn = isOwn
        }
        return ranges
    }
}
