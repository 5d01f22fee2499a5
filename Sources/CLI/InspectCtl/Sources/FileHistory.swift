import Ctl
import History
import Recovery
import StateStore
import StorageFiles

/// The history of one store in a data directory, a backup or an archive, up to the state that it had at `init` or
/// `refresh`.
final class FileHistory: HistorySource {
    let space: KeySpace
    private(set) var now: HistoryPosition
    private let source: FileSource
    private let scope: StoreView.Scope
    private var windows: [RetainedWindow]

    var traits: SourceTraits { source.traits }

    init(_ scope: StoreView.Scope, of source: FileSource, space: KeySpace) throws {
        self.space = space
        self.source = source
        self.scope = scope
        now = try source.view(scope).current()
        windows = try source.view(scope).changes.windows
    }

    private func view() throws -> StoreView {
        let view: StoreView = try source.view(scope)
        guard !traits.grows || (try? view.changes.position(at: now.index)) == now else {
            throw CommandError(
                v3: "\(source.path) no longer has the history that this command began with; run it again")
        }
        return view
    }

    func refresh() throws {
        pause()
        let view = try view()
        now = try view.current()
        windows = view.changes.windows
    }

    func pause() { source.pause() }

    func note(_ text: String) { source.note(text) }

    func allWindows() -> [RetainedWindow] { windows }

    func position(at moment: Moment) throws -> HistoryPosition {
        try source.requireState(at: moment)
        guard traits.hasHistory else { return now }
        let view = try view()
        return try view.changes.position(at: min(view.index(at: moment, in: space), now.index))
    }

    func require(after start: UInt64, upTo end: UInt64) throws {
        guard max(start, end) <= now.index else { throw HistoryError.notYet(now) }
        try view().changes.windows.require(after: start, upTo: end)
    }

    func requireUsableHistory(hasFoundChanges: Bool) throws {
        let path: String = source.path
        guard !hasFoundChanges, traits.grows, HistoryFile.all(in: DataDirectory(path: path).history).isEmpty else {
            return
        }
        throw StorageError.rejected(
            "\(path) has no history: it is turned off, or no server has recorded any yet. Check --history-retention")
    }

    func visitChanges(
        of keys: KeySelection, matching filter: ChangeFilter, after start: UInt64, upTo end: UInt64, pageSize: Int?,
        _ body: (KeyChange) -> Bool
    )
        throws
    {
        guard start < end else { return }
        try view().changes.visitChanges(of: keys, after: start, upTo: end) { change in
            reportProgress(at: change.index, after: start, upTo: end)
            return !filter.includes(change) || body(change)
        }
    }

    func lastChanges(
        _ count: Int, of keys: KeySelection, matching filter: ChangeFilter, after start: UInt64, upTo end: UInt64
    )
        throws -> [KeyChange]
    {
        var found: [KeyChange] = []
        try view().changes.visitChangesBackwards(of: keys, after: start, upTo: end) { change, _ in
            if filter.includes(change) { found.append(change) }
            return found.count < count
        }
        return found.reversed()
    }

    func visitDifferences(
        of keys: KeySelection, after start: UInt64, upTo end: UInt64, pageSize: Int?,
        _ body: ([KeyDifference]) async throws -> Bool
    ) async throws {
        let limit: PageLimit = pageSize.map { PageLimit(items: $0, bytes: 32 << 20) } ?? PageLimit()
        try await keys.visitPages { rest in
            let page: DifferencePage = try view().changes.differences(of: rest, after: start, upTo: end, limit: limit)
            return try await body(page.differences.filter { $0.key != ExcludedPrefixes.key }) ? page.next : nil
        }
    }

    func listing(of keys: KeySelection, at index: UInt64) throws -> any KeyListing {
        try FileListing(keys, at: index, in: view(), of: source)
    }
}
