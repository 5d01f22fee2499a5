import Archiving
import History
import HistoryStore
import OperatorText
import Presentation
import Recovery
import StorageFiles

/// A data directory, a backup, a snapshot of etcd or an archive on a command line: `--source` of `etclitectl`, or the
/// first argument of `etcliteutl`.
package final class FileSource: Source {
    package let path: String
    package let timeline: String?
    package let namedSpace: KeySpace?
    package private(set) var traits: SourceTraits
    /// Shared by all views, so that a remote is listed once, and no file is fetched twice.
    private let archive: ArchiveSource
    private let kind: SourceKind
    /// Whether it is taken for a remote only because it has a colon, and no file has that name.
    private let mayBeMistyped: Bool
    private let progress: ProgressReport?
    private let errorLine: (String) -> Void
    /// A backup should be verified only once, however many queries a command makes.
    private var views: [StoreView.Scope: StoreView] = [:]
    private var notes: Set<String> = []

    /// - Parameter isRemote: Whether `path` is a remote of rclone even if a file has that name.
    package init(
        _ path: String, isRemote: Bool = false, timeline: String?, space: KeySpace?, progress: ProgressReport? = nil,
        errorLine: @escaping (String) -> Void
    ) {
        self.path = path
        mayBeMistyped = !isRemote && Rclone.problem(withRemote: path) == nil && FileOperations.isAbsent(path)
        let isRemote: Bool = isRemote || mayBeMistyped
        archive = ArchiveSource(isRemote ? Rclone(path, isInteractive: true) : nil)
        kind = SourceKind(assuming: path, in: archive)
        traits = SourceTraits(
            path: path, hasHistory: kind.hasHistory, grows: kind == .directory, opensInParts: kind == .archive)
        self.timeline = timeline
        namedSpace = space
        self.progress = progress
        self.errorLine = errorLine
    }

    package var isRemote: Bool { archive.isRemote }

    /// Opens all files as they are now, for a reader that lasts.
    package func view(catalog: SegmentCatalog) throws(StorageError) -> StoreView {
        let source: ArchiveSource = ArchiveSource(isRemote ? Rclone(path, isInteractive: true) : nil)
        return try StoreView(path, source: source, timeline: timeline, catalog: catalog)
    }

    /// Prints each text once, however often the files are opened.
    package func note(_ text: String) {
        if notes.insert(text).inserted { errorLine("note: " + SafeText.printable(text)) }
    }

    /// Opens the files, and reports what a result will omit.
    func view(_ scope: StoreView.Scope) throws -> StoreView {
        if case .keys(let moment?) = scope { try requireState(at: moment) }
        let scope: StoreView.Scope = traits.opensInParts ? scope : .everything
        if let view = views[scope] { return view }
        do throws(StorageError) { if mayBeMistyped { _ = try archive.list(path) } } catch {
            throw StorageError.failed("\(path): no such file or directory. As a remote of rclone: \(error)")
        }
        let view = try StoreView(path, source: archive, timeline: timeline, scope: scope, progress: progress)
        views[scope] = view
        traits.isRunning = view.isRunning
        traits.mayLag = view.mayLag
        if namedSpace != .v2 { traits.excluded = view.excluded }
        view.notices.forEach(note)
        if !traits.excluded.all.isEmpty {
            note("the keys that begin with \(traits.excluded) are missing, because the recorder excluded them")
        }
        progress?("searching", 0, nil)
        return view
    }

    /// See `HistorySource.pause`.
    func pause() { if traits.grows { views = [:] } }

    func requireState(at moment: Moment) throws(StorageError) {
        try SavedState.requireState(at: moment, in: path, kind)
    }

    /// "No keys" would be a wrong answer where the keys were never saved.
    private func requireKeys(of space: KeySpace) throws(StorageError) {
        let isRecording: Bool = kind == .directory && MarkerFile.recording.exists(in: DataDirectory(path: path))
        guard space == .v2, kind == .etcdSnapshot || isRecording else { return }
        throw .rejected(
            "\(path) is \(isRecording ? "a recording" : kind.rawValue), which lacks the v2 keys; name a data directory, or the cluster"
        )
    }

    private func requireHistory() throws(StorageError) {
        guard !kind.hasHistory else { return }
        // A file that is no backup either gets the error of opening it.
        if SourceKind(path) == nil { _ = try Backup.inspect(of: path) }
        throw .rejected("\(path) is \(kind.rawValue), which has no history; name a data directory or an archive")
    }

    /// Runs `body` with the named keys and the log index of `moment`, for a command that skips through them.
    package func read(_ name: KeyArgument, at moment: Moment?, _ body: (StoreView, KeySelection, UInt64) throws -> Void)
        async throws
    {
        let keys: KeySelection = try await name.keys(in: [(self, .keys(at: moment))])
        try requireKeys(of: keys.space)
        let view: StoreView = try view(.keys(at: moment))
        try body(view, keys, view.index(at: moment, in: keys.space))
        view.notices.forEach(note)
    }

    package func matches(_ keys: KeySelection, in scope: StoreView.Scope) throws -> Bool? {
        if case .keys(let moment) = scope { return try view(scope).matches(keys, at: moment) }
        try requireHistory()
        return try view(scope).mentions(keys)
    }

    package func listing(of keys: KeySelection, at moment: Moment?) throws -> any KeyListing {
        try requireKeys(of: keys.space)
        let view: StoreView = try view(.keys(at: moment))
        if moment == nil, view.mayLag {
            note("\(path) is of a stopped member, and the other members may have later writes")
        }
        return try FileListing(keys, at: view.index(at: moment, in: keys.space), in: view, of: self)
    }

    package func history(in space: KeySpace, from start: Moment?, to end: Moment?, leadingTo cluster: ClusterSource?)
        async throws
        -> any HistorySource
    {
        try requireKeys(of: space)
        if cluster == nil { try requireHistory() }
        let history: FileHistory = try FileHistory(.changes(from: start, to: end), of: self, space: space)
        guard let cluster, !kind.hasHistory else { return history }
        return try await BackupHistory(history, cluster.target())
    }

    package func usage(of keys: KeySelection, at moment: Moment?, _ usage: PrefixUsage) throws -> UsageReport {
        try requireKeys(of: keys.space)
        let view: StoreView = try view(.keys(at: moment))
        defer { view.notices.forEach(note) }
        return try view.usage(
            of: keys, at: view.index(at: moment, in: keys.space), usage, withOldRevisions: moment == nil,
            progress: progress)
    }
}

extension StoreView {
    /// Whether a query of this moment concerns the store of these keys; nil if its state is not retained, or is
    /// unreadable.
    fileprivate func matches(_ keys: KeySelection, at moment: Moment?) -> Bool? {
        do throws(HistoryError) {
            if try hasKeys(keys, at: index(at: moment, in: keys.space)) { return true }
            // A revision is another moment in each store, so the keys of that moment alone must not decide.
            if case .revision = moment { return mentions(keys) }
            // A deleted v3 key must not read as the v2 key of the same name.
            return keys.space == .v3 && (mentions(keys) || hasRevisions(of: keys))
        } catch .notYet {
            return mentions(keys)
        } catch {
            return mentions(keys) ? true : nil
        }
    }

    /// Whether a selected key exists or has a retained change. Errors are left for the query itself to report.
    fileprivate func mentions(_ keys: KeySelection) -> Bool {
        // The keys of an archive are in a base snapshot, which would have to be verified first.
        if kind != .archive, (try? hasKeys(keys, at: lastIndex)) == true { return true }
        var isFound = false
        for window in changes.windows where !isFound {
            try? changes.visitChanges(of: keys, after: window.start.index, upTo: window.end.index) { _ in
                isFound = true
                return false
            }
        }
        return isFound
    }
}
