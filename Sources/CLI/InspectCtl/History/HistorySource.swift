import Ctl
import FoundationEssentials
import GoCompat
import History
import HistoryStore
import OperatorText
import Presentation
import ProcessSupport
import Recovery
import StorageFiles

/// The past of one key store: the cluster's own history, or the files that `--source` names.
///
/// Files may lag behind the cluster or come from another one, so present states and guards must come from
/// `TargetCluster`. The methods throw `HistoryError`, `StorageError`, `CommandError` or `V3.CallError`.
protocol HistorySource: AnyObject {
    var space: KeySpace { get }
    /// The last state that the source has.
    var now: HistoryPosition { get }
    /// Whether a selection so far included keys that the user may not read.
    var isFiltered: Bool { get }
    /// All retained windows up to `now`, in ascending order.
    func allWindows() async -> [RetainedWindow]
    /// Resolves a moment. A time after the last entry gives `now`.
    func position(at moment: Moment) async throws -> HistoryPosition
    func isInFuture(_ moment: Moment) -> Bool
    /// Throws unless the source has every change after `start` and up to `end`.
    func require(after start: UInt64, upTo end: UInt64) async throws
    /// Throws if a query for all that is retained would mislead, because the history is turned off or unreadable.
    func requireUsableHistory(hasFoundChanges: Bool) throws
    /// Passes the matching changes of the entries after `start` and up to `end` to `body`, until it returns false.
    func visitChanges(
        of keys: KeySelection, matching filter: ChangeFilter, after start: UInt64, upTo end: UInt64, pageSize: Int?,
        _ body: (KeyChange) -> Bool
    ) async throws
    /// Returns the first page of the keys that the entries after `start` and up to `end` changed, including those whose
    /// changes cancel out. `keys.resuming(at: page.next)` gives the next one. `last.before` of a difference is not
    /// meaningful.
    func differences(of keys: KeySelection, after start: UInt64, upTo end: UInt64, pageSize: Int?) async throws
        -> DifferencePage
    /// Announces a listing of all that the user may see. Its start may move, as each v2 write displaces an event.
    func listFromEarliest()
    /// Advances `now`, if the source grows.
    func refresh() async throws
    /// Prints a note for the operator.
    func note(_ text: String)

    /// Closes the files of a running directory, whose WAL grows while they are open. Call it before waiting; a query
    /// reopens them.
    func pause()
}

extension HistorySource {
    func pause() {}
    func listFromEarliest() {}
    func requireUsableHistory(hasFoundChanges: Bool) {}

    func reportProgress(at index: UInt64, after start: UInt64, upTo end: UInt64) {
        ProgressPrinter.report("reading entries", max(index, start) - start, max(end, start) - start)
    }

    func isInFuture(_ moment: Moment) -> Bool {
        guard case .time(let time) = moment, moment != .latest else { return false }
        return time > max(now.time, Int64(Date().timeIntervalSince1970 * 1e9))
    }

    /// Resolves the moment after which changes are listed, which may be before the first entry. An ambiguous time gives
    /// its earliest meaning, so that the listing omits nothing.
    func index(since moment: Moment) async throws -> UInt64 {
        do { return try await position(at: moment).index } catch let error as HistoryError {
            if let index = error.initialIndex { return index }
            guard let earliest = error.ambiguousIndexes.first else { throw error }
            note(UnclearTime.widenedListingNote(index: earliest, isStart: true))
            return min(earliest, now.index)
        }
    }

    /// Resolves the moment up to which changes are listed. An ambiguous time gives its latest meaning.
    func index(until moment: Moment) async throws -> UInt64 {
        do { return try await position(at: moment).index } catch let error as HistoryError {
            guard let latest = error.ambiguousIndexes.last.map({ min($0, now.index) }) else { throw error }
            note(UnclearTime.widenedListingNote(index: latest, isStart: false))
            return latest
        }
    }

    /// Throws for an ambiguous time, for a command that writes the state of that moment. It leaves other errors to the
    /// query.
    func requireUnambiguous(_ moment: Moment?) async throws {
        guard let moment, case .time = moment else { return }
        do { _ = try await position(at: moment) } catch {
            if (error as? HistoryError)?.ambiguousIndexes.isEmpty == false { throw error }
        }
    }

    /// Like `index(since:)`, but moves a moment that is not retained to the start of the next window.
    func retainedIndex(since moment: Moment?) async throws -> (index: UInt64, isExact: Bool) {
        guard let moment else {
            listFromEarliest()
            return (0, true)
        }
        do { return (try await index(since: moment), true) } catch HistoryError.notRetained {
            let windows = await allWindows()
            guard let later = windows.first(where: { $0.starts(after: moment, in: space) }) else {
                throw HistoryError.notRetained(windows)
            }
            return (later.start.index, false)
        }
    }

    func visitChanges(of keys: KeySelection, after start: UInt64, upTo end: UInt64, _ body: (KeyChange) -> Void)
        async throws
    {
        try await visitChanges(of: keys, matching: ChangeFilter(), after: start, upTo: end, pageSize: nil) {
            body($0)
            return true
        }
    }

    /// Passes all pages of `differences` to `body`.
    func visitDifferences(
        of keys: KeySelection, after start: UInt64, upTo end: UInt64, pageSize: Int? = nil,
        _ body: ([KeyDifference]) async throws -> Void
    ) async throws {
        var remaining: KeySelection? = keys
        while let selection = remaining {
            let page = try await differences(of: selection, after: start, upTo: end, pageSize: pageSize)
            remaining = page.next.map(keys.resuming)
            try await body(page.differences)
        }
    }
}

extension V3.Invocation {
    static let sourceFlags = [
        Flag(
            "source", kind: .string(),
            usage: "read the past from this data directory, backup, snapshot of etcd or archive"),
        Flag("archive-remote", kind: .string(), usage: "like --source, for a remote of rclone such as s3:backups/prod"),
        Flag("timeline", kind: .string(), usage: "the timeline to read, if the archive in --source has several"),
        InspectCommands.progressFlag,
    ]

    /// Nil without `--source` or `--archive-remote`.
    func fileSource() throws -> FileSource? {
        let given = ["source", "archive-remote"].filter(flags.given.contains)
        guard let flag = given.first else {
            guard flags.given.contains("timeline") else { return nil }
            throw CommandError(usage: "--timeline selects within an archive; name one with --source")
        }
        guard given.count == 1 else { throw CommandError(usage: "give either --source or --archive-remote") }
        let path = flags.string(flag)
        if flag != "source", let problem = Rclone.problem(withRemote: path) { throw CommandError(usage: problem) }
        return FileSource(
            path, isRemote: flag != "source",
            timeline: flags.given.contains("timeline") ? flags.string("timeline") : nil,
            space: KeySpace.allCases.first { flags.bool($0.name) }, progress: ProgressPrinter.report,
            errorLine: console.errorLine)
    }

    /// Opens the v3 keys of `--source` for `revert` or `kube`; nil without that flag.
    ///
    /// - Parameter moment: A state that the command needs.
    func fileHistory(scope: StoreView.Scope, needing moment: Moment? = nil) throws -> FileHistory? {
        guard let source = try fileSource() else { return nil }
        guard keySpace == .v3 else {
            throw CommandError(usage: "revert --source is for v3 keys; copy v2 keys with `dump` and `load`")
        }
        try SavedState.requireState(at: moment ?? .latest, in: source.path)
        return try FileHistory(source.open(scope), of: source, space: .v3)
    }

    /// Opens `--source`, or else the cluster's history.
    ///
    /// - Parameters:
    ///   - since: The earliest moment that will be read, so that the older files of an archive stay closed.
    ///   - target: The connection to use, so that a password is asked for only once.
    func historySource(since: Moment? = nil, target: TargetCluster? = nil) async throws -> any HistorySource {
        guard let files = try fileHistory(scope: .changes(from: since, to: nil)) else {
            guard let target else { return try await HistoryClient(self, space: keySpace) }
            return try await HistoryClient(target.connection, space: .v3, console: console)
        }
        guard files.isBackup else { return files }
        let cluster = if let target { target } else { try await TargetCluster(self) }
        return try await BackupHistory(files, cluster)
    }
}
