import Raft
import RaftLog
import StateTransfer
import StorageFiles

/// How current the files of a data directory are, and so what a result that is made from them lacks.
///
/// Every offline command gets its commit index and its notes from here. The files of one directory need not end at the
/// same entry: a power cut takes what was not synced, and a copy of a running member has each file from another moment.
/// See "How current a source is" in docs/architecture/storage.md.
package struct Freshness: Sendable {
    /// The last entry that the databases have and that is known to be committed. No later one may be applied from the
    /// log.
    package private(set) var committed: Index
    /// The last entry of the log; 0 if that is unreadable.
    package private(set) var logEnd: Index = 0
    /// The reason why no member may continue with this log: it may lack an entry or a vote that the member has
    /// acknowledged.
    package private(set) var logDefect: StorageError?
    /// The entries that a recorder has logged since a reconnect, while its comparison is unfinished. `tree.db` has all
    /// others.
    package private(set) var unconfirmedTail: UncommittedTail?
    /// Set if a recorder may have received changes that it has not written.
    package private(set) var recorderNotice: String?

    private let path: String
    /// The end of the history, if that is after the end of the log.
    private var historyEnd: Index = 0
    /// The last index according to the `LogEndMarker`.
    private var markedEnd: Index = 0

    /// - Parameters:
    ///   - log: The log, which may be short, or the error with which it failed to open.
    ///   - stored: The stored state, read before the log was opened; nil if it is missing or unreadable.
    ///   - isResponsive: The result of `FlushSignal.requestUnloggedChanges`.
    package init(
        of directory: DataDirectory, log: Result<LogContents, StorageError>, stored: StoredState?, isResponsive: Bool
    ) {
        path = directory.path
        committed = stored?.state.applied.index ?? 0
        let isRunning = directory.lockHolder != .unlocked
        let isRecording = MarkerFile.recording.exists(in: directory)
        if !isResponsive {
            recorderNotice =
                "the recorder on \(path) does not respond, so the latest changes may be missing; "
                + "if it is paused, resume it and run this command again"
        } else if isRecording, !isRunning, FileOperations.size(directory.lockFile) ?? 0 > 0 {
            recorderNotice =
                "the recorder on \(path) did not stop cleanly, so the changes of its last seconds may be missing; "
                + "if etcd still has them, run the recorder again"
        }
        do throws(StorageError) {
            let log = try log.get()
            logEnd = try log.last()
            if isRecording { unconfirmedTail = UncommittedTail(committed: log.confirmed, last: logEnd) }
            committed = max(committed, try log.knownCommitIndex(stored: stored))
            // A running member's history is at most one flush ahead of `tree.db`, and a reader would delay its writer.
            if !isRunning { readEndOfHistory(of: directory, log) }
            let marker = try directory.logEndMarker()
            markedEnd = LogEndMarker.lastIndex(in: marker, of: log) ?? 0
            try LogEndMarker.require(marker, isReachedBy: log)
            if let state = stored?.state, state.applied.index > logEnd {
                try log.requireCoverage(of: state, file: directory.stateDatabase)
            }
        } catch { logDefect = error }
    }

    /// Only applied entries are recorded, and a segment is synced, unlike `tree.db` and the commit marker. An
    /// unreadable history only proves less; the commands that use it report its errors.
    private mutating func readEndOfHistory(of directory: DataDirectory, _ log: LogContents) {
        let catalog = SegmentCatalog(directory: directory.history, after: committed.value)
        guard let files = try? HistoryDirectory(of: directory, cluster: log.identity.cluster, catalog: catalog),
            let end = files.windows.last.map({ Index($0.end.index) })
        else { return }
        if end > logEnd { historyEnd = end }
        let index = min(end, logEnd)
        // Terms alone do not tell apart two clusters that were created with the same flags, but the times of their
        // entries do.
        guard index > committed,
            let part = files.history.parts.first(where: { $0.start < index.value && index.value <= $0.end }),
            let recorded = try? part.segment.open().position(at: index.value),
            (try? log.link(at: index).position.term) == recorded.term,
            (try? log.time(at: index)) == recorded.position.time
        else { return }
        committed = index
    }

    /// The last entry that any file holds, committed or not.
    package var last: Index { max(committed, logEnd, historyEnd) }

    /// The last entry that a new cluster can be given.
    private var lastUsable: Index { unconfirmedTail?.first.previous ?? max(committed, historyEnd) }

    /// The entries at the end of the log that a result up to `index` omits, because they may not be committed.
    package func uncommittedTail(after index: Index) -> UncommittedTail? {
        UncommittedTail(committed: max(index, lastUsable), last: logEnd)
    }

    /// Whether a result up to `index` lacks committed entries that other files of the directory hold.
    package func omitsCommittedEntries(after index: Index) -> Bool { index < lastUsable }

    /// Set if the member may have had entries that no file holds.
    package var lossNotice: String? {
        let reached = max(markedEnd, last)
        guard logEnd > 0 || markedEnd > 0, reached > logEnd else {
            return logDefect.map { "the end of the log cannot be verified, so the last writes may be missing: \($0)" }
        }
        return
            "the log ends at index \(logEnd), but the member had reached \(reached), so writes after index \(last) may be "
            + "missing: \(path) is a copy of a running member, or has lost the end of log.db-wal. Prefer the original, if it exists"
    }

    /// The notes for a result that is meant as the latest state, and has the entries up to `index`. Empty if it lacks
    /// nothing that the member had.
    package func notices(after index: Index) -> [String] {
        var notices: [String] = []
        if let first = unconfirmedTail?.first, index >= first {
            notices.append(
                "the changes from index \(first) on are unconfirmed: the recorder has not finished checking that etcd was not "
                    + "restored before them. If it was, name an earlier point in time")
        }
        if omitsCommittedEntries(after: index) {
            notices.append(
                "the committed entries \(index.next) to \(lastUsable) are omitted, although other files in \(path) hold them; "
                    + "to include them, use etcliteutl replay --to now on that directory")
        }
        return notices + [uncommittedTail(after: index)?.omissionNotice].compactMap { $0 } + sourceNotices
    }

    /// The part of `notices` about changes that no file holds, for a command that keeps or shows the whole log.
    package var sourceNotices: [String] { [lossNotice, recorderNotice].compactMap { $0 } }

    /// Throws unless a copy may keep the member's identity, and with that its promises to its peers.
    package func requireCompleteLog() throws(StorageError) {
        guard let logDefect else { return }
        guard case .corrupted = logDefect else { throw logDefect }
        throw .rejected(
            "\(logDefect). To start a new cluster with all that the files hold, run: "
                + "etcliteutl replay \(path) --to now --into NEW")
    }
}

extension LogContents {
    /// For a recording, the last entry that no comparison can discard.
    package var confirmed: Index { max(hardState.commit, compactionPoint.position.index) }
}

extension UncommittedTail {
    /// The note that a command prints when its result omits these entries.
    package var omissionNotice: String {
        "\(self): omitted, but acknowledged writes may be among them. To include those, run this command again while the member "
            + "is running with a quorum or, if the cluster is lost, after starting it with --force-new-cluster. For a recording, run "
            + "it once the recorder is ready"
    }
}
