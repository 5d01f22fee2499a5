import History
import Recovery

/// A backup as a history of one entry, which turns the backup's keys into the cluster's present ones.
///
/// Every key that the cluster lacks thus counts as deleted at the same moment, by an unknown client and at an unknown
/// time (0).
final class BackupHistory: HistorySource {
    let space = KeySpace.v3
    let now: HistoryPosition
    private let backup: FileHistory
    private let target: TargetCluster

    var traits: SourceTraits { backup.traits }

    init(_ backup: FileHistory, _ target: TargetCluster) async throws {
        self.backup = backup
        self.target = target
        now = HistoryPosition(
            index: min(backup.now.index, .max - 1) + 1, time: 0, revision: try await target.revision(), keysIndex: 0)
    }

    func note(_ text: String) { backup.note(text) }

    func allWindows() -> [RetainedWindow] { [RetainedWindow(start: backup.now, end: now)] }

    func position(at moment: Moment) throws -> HistoryPosition {
        moment == .latest || moment == .index(now.index) ? now : try backup.position(at: moment)
    }

    func require(after start: UInt64, upTo end: UInt64) throws { try allWindows().require(after: start, upTo: end) }

    func visitChanges(
        of keys: KeySelection, matching filter: ChangeFilter, after start: UInt64, upTo end: UInt64, pageSize: Int?,
        _ body: (KeyChange) -> Bool
    ) async throws {
        try await visitDifferences(of: keys, after: start, upTo: end, pageSize: nil) {
            $0.map(\.last).filter(filter.includes).allSatisfy(body)
        }
    }

    func lastChanges(
        _ count: Int, of keys: KeySelection, matching filter: ChangeFilter, after start: UInt64, upTo end: UInt64
    )
        async throws -> [KeyChange]
    {
        var found: [KeyChange] = []
        try await visitChanges(of: keys, after: start, upTo: end) { if filter.includes($0) { found.append($0) } }
        return found.suffix(count)
    }

    func visitDifferences(
        of keys: KeySelection, after start: UInt64, upTo end: UInt64, pageSize: Int?,
        _ body: ([KeyDifference]) async throws -> Bool
    ) async throws {
        try require(after: start, upTo: end)
        guard start < end else { return }
        try await listing(of: keys, at: start).visitDifferences(to: target.listing(of: keys)) { differences, _ in
            try await body(
                differences.filter { $0.key != ExcludedPrefixes.key }.map { difference in
                    var change: KeyChange = difference.last
                    change.index = now.index
                    change.revision = now.revision
                    change.client = StoreView.recorderClient
                    return KeyDifference(before: difference.before, last: change)
                })
        }
    }

    /// The keys are those of the backup at either index.
    func listing(of keys: KeySelection, at index: UInt64) throws -> any KeyListing {
        try backup.listing(of: keys, at: backup.now.index)
    }
}
