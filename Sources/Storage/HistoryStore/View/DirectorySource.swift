import Glibc
import Raft
import RaftLog
import StateTransfer
import StorageFiles

/// A data directory as the source of an offline command: whatever is readable of its databases, and how current they
/// are.
///
/// A log that ends too early is accepted, because its entries are sound. Confined to one thread.
package struct DirectorySource {
    package let directory: DataDirectory
    /// Both databases, with the commit index of `freshness`.
    package let reader: Result<DirectoryReader, StorageError>
    /// The log, which may be readable although the state database is not.
    package let log: Result<LogContents, StorageError>
    /// Nil if the state database is missing or unreadable.
    package let stored: StoredState?
    package let freshness: Freshness
    /// Whether a server had the directory open.
    package let isRunning: Bool
    /// Whether a running member has failed to commit, in time, the entries that its log had at first, or has found no
    /// leader.
    package private(set) var lacksQuorum: Bool = false

    /// Limits the wait to three seconds, because a member without a quorum never catches up.
    private static let maxPolls = 30
    private static let pollMicroseconds: UInt32 = 100_000

    /// On a running member of a cluster, the files show only after about 0.1 s that an entry was committed. This waits
    /// until they cover the entries that were in the log when first opened, so that no write acknowledged earlier is
    /// omitted.
    package init(_ directory: DataDirectory) {
        let signal = FlushSignal(directory)
        let isResponsive = signal.requestUnloggedChanges()
        defer { signal.setRequested(false) }
        var source = DirectorySource(directory, isResponsive: isResponsive)
        let lastIndex = source.freshness.logEnd
        for poll in 0..<Self.maxPolls where source.freshness.committed < lastIndex && directory.lockHolder != .unlocked
        {
            // The commit marker is overdue. This user may be unable to read it.
            if poll == 2 { signal.setRequested(true) }
            usleep(Self.pollMicroseconds)
            source = DirectorySource(directory, isResponsive: isResponsive)
        }
        self = source
        lacksQuorum = source.freshness.committed < lastIndex && directory.lockHolder != .unlocked
    }

    /// First waits for an election, if the running member knows no leader.
    package init(awaitingLeaderOf directory: DataDirectory) {
        let signal: FlushSignal = FlushSignal(directory)
        for _ in 0..<Self.maxPolls where signal.isMemberLeaderless { usleep(Self.pollMicroseconds) }
        let isLeaderless: Bool = signal.isMemberLeaderless
        self.init(directory)
        if isLeaderless { lacksQuorum = true }
    }

    private init(_ directory: DataDirectory, isResponsive: Bool) {
        self.directory = directory
        isRunning = directory.lockHolder != .unlocked
        reader = Result { () throws(StorageError) in try DirectoryReader(directory, allowsShortLog: true) }
        let opened = try? reader.get()
        if let opened {
            stored = opened.hasStateDatabase ? try? StoredState(opened.stateReader) : nil
            log = .success(opened.log)
        } else {
            stored = try? DirectoryReader.storedState(directory)
            log = Result { () throws(StorageError) in try DirectoryReader.logOnly(directory, allowsShortLog: true) }
        }
        freshness = Freshness(of: directory, log: log, stored: stored, isResponsive: isResponsive)
        opened?.advanceCommitIndex(to: freshness.committed)
    }

    /// Has a running member or recorder flush, for a command that does not apply the log. If it does not respond, the
    /// command reads less than `freshness` expects, and so gets a note.
    package func requestFlush() {
        guard directory.lockHolder != .unlocked else { return }
        // A recorder flushes no unconfirmed entry.
        let target = freshness.unconfirmedTail?.first.previous ?? freshness.committed
        _ = FlushSignal(directory).request {
            (try? DirectoryReader.storedState(directory).state.applied.index) ?? target >= target
        }
    }
}
