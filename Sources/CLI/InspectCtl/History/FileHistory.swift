import Ctl
import GoCompat
import History
import Kubernetes
import Recovery
import StateStore
import StorageFiles

/// The history of one store in a data directory, a backup or an archive, up to the state that it had at `init` or
/// `refresh`.
final class FileHistory: HistorySource {
    static let otherClusterFlag = Flag(
        "other-cluster", kind: .bool, usage: "accept a --source of another Kubernetes cluster")

    let space: KeySpace
    let isFiltered = false
    private(set) var now: HistoryPosition
    let isBackup: Bool
    /// Only a directory can grow.
    let isDirectory: Bool
    /// Whether a member or a recorder was writing it. One in another container is not seen.
    let isRunning: Bool
    let excluded: ExcludedPrefixes

    let path: String
    private let timeline: String?
    private let source: FileSource
    private var windows: [RetainedWindow]
    /// Nil while paused.
    private var openView: StoreView?

    init(_ view: StoreView, of source: FileSource, space: KeySpace) throws {
        self.space = space
        self.source = source
        path = source.path
        timeline = source.timeline
        now = try view.current()
        windows = view.changes.windows
        openView = view
        isRunning = view.isRunning
        isBackup = view.kind == .backup
        isDirectory = view.kind == .directory
        excluded = ExcludedPrefixes(
            value: space == .v2 ? [] : Array(view.excludedPrefixes.joined(separator: "\n".utf8)))
    }

    private func view() throws -> StoreView {
        if let openView { return openView }
        let view = try StoreView(path)
        guard (try? view.changes.position(at: now.index)) == now else {
            throw CommandError(v3: "\(path) no longer has the history that this command began with; run it again")
        }
        openView = view
        return view
    }

    /// Rejects a target that is not the source's Kubernetes cluster. Every guard for an absent key would hold there.
    ///
    /// The UID of `kube-system` survives a restore and a migration, which the store's cluster ID does not.
    ///
    /// - Parameter needsProof: Whether to reject the target also if one of the two cannot be read.
    func requireSameCluster(as target: TargetCluster, flags: ParsedFlags, needsProof: Bool = false) async throws {
        guard !flags.bool("other-cluster") else { return }
        let key = ObjectKey(resource: "namespaces", name: "kube-system").bytes(prefix: flags.string("etcd-prefix"))
        func rejection(_ reason: String) -> CommandError {
            let endpoints = target.client.endpoints.map(\.text).joined(separator: ",")
            return CommandError(
                v3: "\(path) may be of another Kubernetes cluster than \(endpoints): \(reason). "
                    + "Check --endpoints, or add --other-cluster to write there anyway")
        }
        let present: KeyState?
        let own: KeyState?
        do { present = try await target.states(of: [key])[key] } catch V3.CallError.rejected(
            _, TargetCluster.deniedMessage)
        {
            if needsProof { throw rejection("you may not read the namespace kube-system") }
            return
        }
        // A revert outside Kubernetes should not have to read a base snapshot.
        if present == nil, !needsProof, try view().kind == .archive { return }
        do {
            // An archive was opened without its base snapshots, and may have none.
            let states =
                try view().kind == .archive
                ? StoreView(path, source: source.archive, timeline: timeline, scope: .keys(at: .index(now.index)))
                : view()
            own = try states.state(of: key, in: .v3, at: now.index)
        } catch {
            if needsProof { throw rejection("the source has no readable state that shows the namespace kube-system") }
            return
        }
        guard let own, let present else {
            if own != nil || present != nil { throw rejection("only one of them has the namespace kube-system") }
            return
        }
        let uids = [own, present].compactMap { ObjectMetadata($0.value)?.uid }
        guard uids.count == 2 ? uids[0] == uids[1] : own.value == present.value else {
            throw rejection("their kube-system namespaces differ")
        }
    }

    func refresh() throws {
        guard isDirectory else { return }
        pause()
        let view = try view()
        now = try view.current()
        windows = view.changes.windows
    }

    func pause() { if isDirectory { openView = nil } }

    func note(_ text: String) { source.note(text) }

    func allWindows() -> [RetainedWindow] { windows }

    func position(at moment: Moment) throws -> HistoryPosition {
        if isBackup {
            if [.latest, .index(now.index), .revision(now.revision)].contains(moment) { return now }
            throw CommandError(
                v3:
                    "a backup has only one state, here \(now.text); name no point in time, or use an archive as --source"
            )
        }
        let view = try view()
        return try view.changes.position(at: min(view.index(at: moment, in: space), now.index))
    }

    func require(after start: UInt64, upTo end: UInt64) throws {
        guard max(start, end) <= now.index else { throw HistoryError.notYet(now) }
        try view().changes.windows.require(after: start, upTo: end)
    }

    func requireUsableHistory(hasFoundChanges: Bool) throws {
        guard !hasFoundChanges, isDirectory, HistoryFile.all(in: DataDirectory(path: path).history).isEmpty else {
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

    func differences(of keys: KeySelection, after start: UInt64, upTo end: UInt64, pageSize: Int?) throws
        -> DifferencePage
    {
        var page = try view().changes.differences(
            of: keys, after: start, upTo: end,
            limit: pageSize.map { PageLimit(items: $0, bytes: 32 << 20) } ?? PageLimit())
        page.differences.removeAll { $0.key == ExcludedPrefixes.key }
        return page
    }

    /// Returns the first of the selected keys that exist at `index`, in order, and the key at which the next page
    /// starts.
    func page(of keys: KeySelection, at index: UInt64, limit: Int = 500, withValues: Bool = true) throws
        -> (found: [(key: [UInt8], state: KeyState)], next: [UInt8]?)
    {
        var found = [(key: [UInt8], state: KeyState)]()
        var next = [UInt8]?.none
        try view().scan(keys, at: index, withValues: withValues) { key, state in
            if found.count < limit { found.append((key, state)) } else { next = key }
            return next == nil ? .next : .stop
        }
        return (found, next)
    }
}
