import History
import Recovery

/// A backup as a history of one entry, which turns the backup's keys into the cluster's present ones.
///
/// Every key that the cluster lacks thus counts as deleted at the same moment, by an unknown client and at an unknown
/// time (0).
final class BackupHistory: HistorySource {
    let space = KeySpace.v3
    let isFiltered = false
    let now: HistoryPosition
    let backup: FileHistory
    private let target: TargetCluster

    /// The backup's own state.
    var start: HistoryPosition { backup.now }

    init(_ backup: FileHistory, _ target: TargetCluster) async throws {
        self.backup = backup
        self.target = target
        now = HistoryPosition(
            index: min(backup.now.index, .max - 1) + 1, time: 0, revision: try await target.revision(), keysIndex: 0)
    }

    func refresh() {}

    func note(_ text: String) { backup.note(text) }

    func allWindows() -> [RetainedWindow] { [RetainedWindow(start: start, end: now)] }

    func position(at moment: Moment) throws -> HistoryPosition {
        moment == .latest || moment == .index(now.index) ? now : try backup.position(at: moment)
    }

    func require(after start: UInt64, upTo end: UInt64) throws { try allWindows().require(after: start, upTo: end) }

    func visitChanges(
        of keys: KeySelection, matching filter: ChangeFilter, after start: UInt64, upTo end: UInt64, pageSize: Int?,
        _ body: (KeyChange) -> Bool
    ) async throws {
        var remaining: KeySelection? = keys
        while let selection = remaining {
            let page = try await differences(of: selection, after: start, upTo: end, pageSize: pageSize)
            remaining =
                page.differences.map(\.last).filter(filter.includes).allSatisfy(body)
                ? page.next.map(keys.resuming) : nil
        }
    }

    func differences(of keys: KeySelection, after start: UInt64, upTo end: UInt64, pageSize: Int?) async throws
        -> DifferencePage
    {
        try require(after: start, upTo: end)
        guard start < end else { return DifferencePage() }
        let old = try backup.page(of: keys, at: start)
        let new = try await target.page(of: keys)
        // As if all of the backup's keys were deleted, and then all of the cluster's were written.
        let deleted = DifferencePage(
            differences: old.found.map { difference($0.key, from: $0.state, to: nil) }, next: old.next)
        let written = DifferencePage(
            differences: new.found.map { difference($0.key, from: nil, to: $0.state) }, next: new.next)
        var page = deleted.followed(by: written)
        // The backup's lack of these does not mean that they were created since.
        page.differences.removeAll {
            $0.before == nil && backup.excluded.contains($0.key) || $0.key == ExcludedPrefixes.key
        }
        page.differences = page.differences.filter { !$0.isUnchanged }.map {
            difference($0.key, from: $0.before, to: $0.after)
        }
        return page
    }

    private func difference(_ key: [UInt8], from before: KeyState?, to after: KeyState?) -> KeyDifference {
        let change = KeyChange(
            space: .v3, key: key, index: now.index, revision: now.revision, time: 0, user: nil,
            client: Array("unknown".utf8),
            action: after == nil ? .delete : .put, before: before, after: after)
        return KeyDifference(before: before, last: change)
    }
}
