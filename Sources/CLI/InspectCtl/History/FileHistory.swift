import Ctl
import EtcdFormats
import GoCompat
import History
import HistoryStore
import Kubernetes
import Presentation
import Recovery

/// The v3 history in a data directory, a backup or an archive, up to the state that it had when it was first opened.
final class FileHistory: HistorySource {
    static let otherClusterFlag = Flag("other-cluster", kind: .bool, usage: "accept a --source of another Kubernetes cluster")

    let space = KeySpace.v3
    let isFiltered = false
    let now: HistoryPosition
    let isBackup: Bool
    private let path: String
    private let windows: [RetainedWindow]
    /// Nil while paused.
    private var openView: StoreView?

    init(_ path: String, timeline: String?, scope: StoreView.Scope, console: Console) throws {
        let view = try Self.open(path, timeline: timeline, scope: scope)
        for notice in view.notices { console.errorLine("Warning: " + SafeText.printable(notice)) }
        (self.path, now, isBackup, windows) = (path, try view.current(), view.kind == .backup, view.changes.windows)
        openView = view
    }

    private static func open(_ path: String, timeline: String?, scope: StoreView.Scope) throws(CommandError) -> StoreView {
        guard !SnapshotSummary.isEtcdSnapshot(path) else {
            throw CommandError(
                v3: "\(path) is a snapshot of etcd; convert it with `etcliteutl restore` and then `etcliteutl backup`")
        }
        do { return try StoreView(path, timeline: timeline, scope: scope) } catch { throw CommandError(v3: "--source: \(error)") }
    }

    private func view() throws -> StoreView {
        if let openView { return openView }
        let view = try Self.open(path, timeline: nil, scope: .everything)
        guard (try? view.changes.position(at: now.index)) == now else {
            throw CommandError(v3: "\(path) no longer has the history that this command began with; run it again")
        }
        openView = view
        return view
    }

    /// Rejects a target that is known to be another Kubernetes cluster, where every guard for an absent key would hold.
    ///
    /// The UID of `kube-system` survives a restore and a migration, which the store's cluster ID does not.
    func requireSameCluster(as target: TargetCluster, flags: ParsedFlags) async throws {
        func uid(_ state: KeyState?) -> String? { state.flatMap { ObjectMetadata($0.value)?.uid } }
        let key = ObjectKey(resource: "namespaces", name: "kube-system").bytes(prefix: flags.string("etcd-prefix"))
        guard !flags.bool("other-cluster") else { return }
        let present: String?
        do { present = uid(try await target.states(of: [key])[key]) } catch V3.CallError.rejected(_, TargetCluster.deniedMessage)
        {
            return
        }
        guard let present else { return }
        // An archive was opened without its base snapshots, and may have none.
        let timeline = flags.given.contains("timeline") ? flags.string("timeline") : nil
        let states =
            try? view().kind == .archive ? Self.open(path, timeline: timeline, scope: .keys(at: .index(now.index))) : view()
        guard let own = uid(try? states?.state(of: key, in: .v3, at: now.index)), own != present else { return }
        let endpoints = target.client.endpoints.map(\.text).joined(separator: ",")
        throw CommandError(
            v3: "\(path) is of another Kubernetes cluster than \(endpoints): their kube-system namespaces have different UIDs. "
                + "Check --endpoints, or add --other-cluster to write there anyway")
    }

    func pause() { if openView?.isRunning == true { openView = nil } }

    func allWindows() -> [RetainedWindow] { windows }

    func position(at moment: Moment) throws -> HistoryPosition {
        if isBackup {
            if [.latest, .index(now.index), .revision(now.revision)].contains(moment) { return now }
            throw CommandError(v3: "a backup has only one state, here \(now.text); name no moment, or use an archive as --source")
        }
        let view = try view()
        return try view.changes.position(at: min(view.index(at: moment, in: space), now.index))
    }

    func require(after start: UInt64, upTo end: UInt64) throws {
        guard max(start, end) <= now.index else { throw HistoryError.notYet(now) }
        try view().changes.windows.require(after: start, upTo: end)
    }

    func visitChanges(
        of keys: KeySelection, after start: UInt64, upTo end: UInt64, pageSize: Int?, _ body: ([KeyChange]) async throws -> Bool
    ) async throws {
        let limit = pageSize.map { PageLimit(items: $0) } ?? PageLimit()
        var after = start
        while after < end {
            var (page, bytes, reached) = ([KeyChange](), 0, end)
            try view().changes.visitChanges(of: keys, after: after, upTo: end) { change in
                if let last = page.last, last.index != change.index, page.count >= limit.items || bytes >= limit.bytes {
                    reached = last.index
                    return false
                }
                page.append(change)
                bytes += change.bytes
                return true
            }
            after = try await body(page) ? reached : end
        }
    }

    func differences(of keys: KeySelection, after start: UInt64, upTo end: UInt64, pageSize: Int?) throws -> DifferencePage {
        try view().changes.differences(
            of: keys, after: start, upTo: end, limit: pageSize.map { PageLimit(items: $0) } ?? PageLimit())
    }

    /// Returns the first of the selected keys that exist at `index`, in order, and the key at which the next page starts.
    func page(of keys: KeySelection, at index: UInt64, limit: Int = 500, withValues: Bool = true) throws
        -> (found: [(key: [UInt8], state: KeyState)], next: [UInt8]?)
    {
        var (found, next) = ([(key: [UInt8], state: KeyState)](), [UInt8]?.none)
        try view().scan(keys, at: index, withValues: withValues) { key, state in
            if found.count < limit { found.append((key, state)) } else { next = key }
            return next == nil ? .next : .stop
        }
        return (found, next)
    }
}
