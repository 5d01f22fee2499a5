import StateStore
import StorageFiles

/// An event of the archiver. `destination` is the flag that names one.
package enum ArchiverEvent: Sendable {
    case segmentClosed(HistoryFile)
    case archivedByPeer(HistoryFile)
    case withheld(destination: String, upTo: UInt64)
    case interrupted(at: UInt64, StorageError)
    case resumed(at: UInt64)
    case setAside(path: String, reason: String)
    case failed(StorageError)
    case pruned(files: Int, before: UInt64)
    case pruningFailed(StorageError)
    case baseMade(index: UInt64, bytes: Int)
    case baseFailed(StorageError, retrySeconds: Int64)
    case baseDoesNotFit(neededBytes: Int, allowedBytes: Int, isLimitedByDisk: Bool)
    case shippingFailed(destination: String, name: String, StorageError, retrySeconds: Int64)
    case archiveUnusable(StorageError)
    case remoteUnusable(StorageError)
    case remoteEmptied(String)
    case shippingRecovered(destination: String)
    /// Retention has begun to remove segments that the destination lacks.
    case droppedUnarchived(destination: String, first: UInt64)
    case archiveGap(destination: String, first: UInt64, last: UInt64)
    case archiveEmptied(path: String)
    case disputed(destination: String, record: String)
    case timelineLeftOut(destination: String, Timeline)
    case progressNotStored(destination: String, StorageError)
    case unarchivedAtShutdown(destination: String, first: UInt64)

    /// The corruption that was met while the state database was read or copied.
    package var corruption: StorageError? {
        switch self {
        case .interrupted(_, let error), .baseFailed(let error, _): error.isCorruption ? error : nil
        default: nil
        }
    }

    package var isWarning: Bool {
        switch self {
        case .pruned, .segmentClosed, .archivedByPeer, .resumed, .baseMade, .shippingRecovered: false
        default: true
        }
    }

    /// The line for the server's log; nil for a routine event.
    package var text: String? {
        switch self {
        case .segmentClosed, .archivedByPeer: nil
        case .withheld(let destination, let index):
            "\(destination) may be newer than the last forget, so it gets no file with an entry up to index \(index), and no base "
                + "snapshot until that has finished here; if it is not a new archive, look for a gap with etcliteutl verify"
        // The history's own limit counts as a full disk too, so the message does not blame the device.
        case .interrupted(let index, .diskFull(let reason)):
            "the history has a gap from index \(index) on: \(reason); writes are not affected, but cannot be reverted. "
                + "Raise --history-max-bytes, or free some disk space"
        case .interrupted(let index, let error) where error.isCorruption:
            "the history has a gap from index \(index) on: \(error). Check the disk; the other members have histories of their own"
        case .interrupted(let index, let error):
            "the history has a gap from index \(index) on: \(error); writes are not affected. "
                + "Check the free disk space and --history-max-bytes"
        case .resumed(let index): "the history continues at index \(index)"
        case .setAside(let path, let reason):
            "set \(path) aside: \(reason); it may hold writes that exist nowhere else, and stays until you remove it"
        case .failed(let error): "cannot maintain the history: \(error)"
        case .pruned(let files, let index):
            "pruned \(files) files of the archive, before the verified base snapshot at index \(index)"
        case .pruningFailed(let error):
            "--archive-retention failed, and tries again after the next base snapshot: \(error)"
        case .baseMade(let index, let bytes): "made a base snapshot of \(bytes >> 10) KiB at index \(index)"
        case .baseFailed(let error, let seconds): "cannot make a base snapshot: \(error); trying again in \(seconds) s"
        case .baseDoesNotFit(let needed, let allowed, let isLimitedByDisk):
            "no base snapshot fits in the \(allowed) bytes that the history may use, so tree.db cannot be rebuilt from the data "
                + "directory; \(isLimitedByDisk ? "provide \(4 * needed) bytes of free disk space and " : "")"
                + "set --history-max-bytes to at least \(needed) (etclite_history_base_needed_bytes, which grows with tree.db), "
                + "or use --archive-dir"
        case .shippingFailed(let destination, let name, let error, let seconds):
            "\(destination) failed for \(name): \(error); trying again in \(seconds) s"
        case .archiveUnusable(let error): "--archive-dir failed, and files wait in member/history: \(error)"
        case .remoteUnusable(let error): "--archive-remote failed, which stops no write: \(error)"
        case .remoteEmptied(let remote):
            "the archive \(remote) no longer lists what this member has uploaded; uploading the retained history and a base snapshot "
                + "again. Check that rclone's password has not changed, and that no rule of the bucket removes files"
        case .shippingRecovered(let destination): "\(destination) works again"
        case .droppedUnarchived(let destination, let first):
            "the history is out of space, and drops entries from index \(first) on before \(destination) has archived them; "
                + "repair the archive, or raise --history-max-bytes"
        case .archiveGap(let destination, let first, let last):
            "the archive of \(destination) has a gap: this member could not archive the entries \(first) to \(last). Later "
                + "states can be restored from a new base snapshot; etcliteutl verify shows whether another member has filled the gap"
        case .archiveEmptied(let path):
            "what was archived in \(path) has disappeared; archiving the retained history and a base snapshot again. "
                + "Check that its volume is mounted"
        case .disputed(let destination, let record):
            "a restore from \(destination) would give writes that this cluster does not have, so this member has left the "
                + "record \(record) there, and a restore now asks; see docs/runbooks/failing-archive.md"
        case .timelineLeftOut(let destination, let timeline):
            "\(destination) has another history for the earlier timeline \(timeline), so it gets no more of this member's "
                + "files from before --force-new-cluster; the new timeline has their effects"
        case .progressNotStored(let destination, let error):
            "cannot note what \(destination) has archived: \(error); a restart may archive files again, or report a gap that "
                + "etcliteutl verify does not confirm. Check the free disk space"
        case .unarchivedAtShutdown(let destination, let first):
            "stopping before \(destination) has archived the entries from index \(first) on; the next start archives them"
        }
    }
}
