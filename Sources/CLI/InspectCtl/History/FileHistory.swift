import Ctl
import EtcdFormats
import GoCompat
import History
import HistoryStore
import Kubernetes
import OperatorText
import Presentation
import Recovery

/// The v3 history in a data directory, a backup or an archive, up to the state that it had at `init` or `refresh`.
final class FileHistory: HistorySource {
    static let otherClusterFlag = Flag("other-cluster", kind: .bool, usage: "accept a --source of another Kubernetes cluster")

    let space = KeySpace.v3
    let isFiltered = false
    private(set) var now: HistoryPosition
    let isBackup: Bool
    /// Only a directory can grow.
    let isDirectory: Bool
    /// Whether a member or a recorder was writing it. One in another container is not seen.
    let isRunning: Bool
    let excluded: ExcludedPrefixes

    let path: String
    private var windows: [RetainedWindow]
    /// Nil while paused.
    private var openView: StoreView?

    init(_ path: String, timeline: String?, scope: StoreView.Scope, console: Console) throws {
        let view = try Self.open(path, timeline: timeline, scope: scope)
        for notice in view.notices { console.errorLine("Warning: " + SafeText.printable(notice)) }
        (self.path, now, isBackup, windows) = (path, try view.current(), view.kind == .backup, view.changes.windows)
        openView = view
        isRunning = view.isRunning
        isDirectory = view.kind == .directory
        excluded = ExcludedPrefixes(value: Array(view.excludedPrefixes.joined(separator: "\n".utf8)))
        if !excluded.all.isEmpty {
            console.errorLine("Warning: the source was recorded with --exclude-prefix, and lacks the keys below \(excluded).")
        }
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
        do { present = try await target.states(of: [key])[key] } catch V3.CallError.rejected(_, TargetCluster.deniedMessage) {
            if needsProof { throw rejection("you may not read the namespace kube-system") }
            return
        }
        // A revert outside Kubernetes should not have to read a base snapshot.
        if present == nil, !needsProof, try view().kind == .archive { return }
        do {
            // An archive was opened without its base snapshots, and may have none.
            let timeline = flags.given.contains("timeline") ? flags.string("timeline") : nil
            let states =
                try view().kind == .archive ? Self.open(path, timeline: timeline, scope: .keys(at: .index(now.index))) : view()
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
        var page = try view().changes.differences(
            of: keys, after: start, upTo: end, limit: pageSize.map { PageLimit(items: $0) } ?? PageLimit())
        page.differences.removeAll { $0.key == ExcludedPrefixes.key }
        return page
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
