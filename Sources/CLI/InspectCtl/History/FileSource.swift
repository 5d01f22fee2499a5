import History
import HistoryStore
import OperatorText
import Presentation
import Recovery
import StorageFiles

/// A data directory, a backup, a snapshot of etcd or an archive on a command line: `--source` of `etclitectl`, or the
/// first argument of `etcliteutl`.
package final class FileSource {
    package let path: String
    /// Shared by all views, so that a remote is listed once, and no file is fetched twice.
    let archive: ArchiveSource
    package let timeline: String?
    /// Nil chooses the store that has matching keys.
    let space: KeySpace?
    let progress: ProgressReport?
    private let errorLine: (String) -> Void
    /// A comparison may ask again for the other store, and a backup should be verified only once.
    private var listed: (moment: Moment?, view: StoreView)?
    private var notes: Set<String> = []

    /// - Parameter isRemote: Whether `path` is a remote of rclone even if a file has that name.
    package init(
        _ path: String, isRemote: Bool = false, timeline: String?, space: KeySpace?, progress: ProgressReport? = nil,
        errorLine: @escaping (String) -> Void
    ) {
        self.path = path
        let isRemote: Bool = isRemote || Rclone.problem(withRemote: path) == nil && FileOperations.isAbsent(path)
        archive = ArchiveSource(isRemote ? Rclone(path, isInteractive: true) : nil)
        self.timeline = timeline
        self.space = space
        self.progress = progress
        self.errorLine = errorLine
    }

    /// Whether `path` names a local source, as far as a glance shows.
    package static func exists(_ path: String) -> Bool {
        SavedState.kind(of: path) != nil || FileOperations.exists(DataDirectory(path: path).log) || Archive(path) != nil
    }

    package var isRemote: Bool { archive.isRemote }

    /// Opens all files as they are now, for a reader that lasts.
    package func view(catalog: SegmentCatalog) throws(StorageError) -> StoreView {
        let source: ArchiveSource = ArchiveSource(isRemote ? Rclone(path, isInteractive: true) : nil)
        return try StoreView(path, source: source, timeline: timeline, catalog: catalog)
    }

    var isArchive: Bool {
        isRemote || !FileOperations.exists(DataDirectory(path: path).member) && Archive(path) != nil
    }

    /// Prints each text once, however often the files are opened.
    func note(_ text: String) { if notes.insert(text).inserted { errorLine("note: " + SafeText.printable(text)) } }

    /// Opens the files, and reports what a result will omit.
    func open(_ scope: StoreView.Scope) throws -> StoreView {
        let view = try StoreView(path, source: archive, timeline: timeline, scope: scope, progress: progress)
        let excluded = space == .v2 ? [] : view.excludedPrefixes.map { SafeText.escaped($0) }
        view.notices.forEach(note)
        if !excluded.isEmpty {
            note(
                "the keys that begin with \(excluded.joined(separator: ", ")) are missing, because the recorder excluded them"
            )
        }
        progress?("searching", 0, nil)
        return view
    }

    /// Runs `body` with the named keys and the log index of `moment`, which is nil for the present.
    package func read(_ name: KeyArgument, at moment: Moment?, _ body: (StoreView, KeySelection, UInt64) throws -> Void)
        throws
    {
        let listing: FileListing = try listing(of: name, at: moment)
        try body(listing.view, listing.keys, listing.index)
        listing.view.notices.forEach(note)
    }

    /// - Parameter space: The store of the other side of a comparison.
    func listing(of name: KeyArgument, at moment: Moment?, in space: KeySpace? = nil) throws -> FileListing {
        try SavedState.requireState(at: moment ?? .latest, in: path)
        let view: StoreView = try listed.flatMap { $0.moment == moment ? $0.view : nil } ?? open(.keys(at: moment))
        listed = (moment, view)
        let chosen: KeySpace = space ?? chooseStore { view.matches(name.keys(in: $0), at: moment) }
        return try FileListing(name.keys(in: chosen), at: view.index(at: moment, in: chosen), in: view, of: self)
    }

    /// Opens the changes between two moments, in the store of the named keys.
    func history(of name: KeyArgument, from start: Moment?, to end: Moment?) throws -> FileHistory {
        if let kind = SavedState.kind(of: path) {
            throw StorageError.rejected("\(path) is \(kind), which has no history; name a data directory or an archive")
        }
        let view = try open(.changes(from: start, to: end))
        return try FileHistory(view, of: self, space: chooseStore { view.mentions(name.keys(in: $0)) })
    }

    /// The store that a flag names. Otherwise it is v3, unless only v2 has a match. Points out matches that the choice
    /// leaves out.
    ///
    /// - Parameter matches: Nil if that is unknown. Such a store is preferred to one without a match, so that the query
    ///   reports why it cannot be read, and not that the key is missing.
    private func chooseStore(matches: (KeySpace) -> Bool?) -> KeySpace {
        if let space {
            let other: KeySpace = space == .v2 ? .v3 : .v2
            if matches(other) == true, matches(space) == false {
                note("only the \(other.name) store has matching keys: use --\(other.name)")
            }
            return space
        }
        let matchesV2 = matches(.v2)
        if matchesV2 == false { return .v3 }
        let matchesV3 = matches(.v3)
        if matchesV3 == false { return .v2 }
        if matchesV3 == nil, matchesV2 == true {
            note("these are the v2 keys; the v3 keys cannot be read: add --v3 for the reason")
            return .v2
        }
        if matchesV2 == true { note("these are the v3 keys; there are also matching v2 keys: add --v2") }
        return .v3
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
            return keys.space == .v3 && mentions(keys)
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
