import Raft
import RaftLog
import SQLite
import StateStore
import StorageFiles

/// Replaces the log and the state database with a verified snapshot. A crash at any point leaves either the old or the
/// new state.
///
/// 1. `stage` durably renames the file to `tree.db.incoming`. After a crash it is discarded.
/// 2. `LogStore.beginInstall` empties the log, sets it to continue after the snapshot, and records the pending swap in
///    the `install` table, in one transaction. This is the commit point.
/// 3. `swap` removes the old WAL and renames `tree.db.incoming` to `tree.db`. After a crash the next start repeats it.
/// 4. `LogStore.finishInstall` deletes the record.
///
/// The caller must stop using the old state database before `swap`, or later writes would go to an orphaned WAL. A
/// remaining reader keeps reading the old, unlinked file.
package enum SnapshotInstall {
    /// Stages `path` for `swap`. The file must be verified and on the same file system.
    package static func stage(_ path: String, in directory: DataDirectory) throws(StorageError) {
        let staged = directory.incomingStateDatabase
        precondition(path != staged, "install: the removal of leftovers must not remove the snapshot")
        for suffix in FileOperations.databaseSuffixes { try FileOperations.remove(staged + suffix) }
        // The table is already gone if a full disk interrupted an earlier attempt. If the disk fills now, the
        // journal keeps the file intact for the next one.
        try Connection.execute("PRAGMA journal_mode=MEMORY; DROP TABLE IF EXISTS backup", in: path, as: .scratch)
        FileOperations.copyPermissions(from: directory.stateDatabase, to: path)
        try FileOperations.synchronize(path)
        try FileOperations.rename(path, to: staged)
        Failpoint.hit("install.staged")
    }

    /// Renames the staged file into place. Idempotent; the log must have recorded the pending swap.
    package static func swap(in directory: DataDirectory) throws(StorageError) {
        // Without a staged file the swap is already done, and the existing WAL belongs to the new file.
        guard FileOperations.kind(directory.incomingStateDatabase) != nil else { return }
        for suffix in ["-wal", "-shm", "-journal", "-checkpoint"] {
            try FileOperations.remove(directory.stateDatabase + suffix)
        }
        for marker in [MarkerFile.lostPages, .backfilled] { try marker.remove(in: directory) }
        // The removal must be durable before the rename: SQLite would apply the old WAL to the new file.
        try FileOperations.synchronize(directory.member)
        Failpoint.hit("install.old-removed")
        try FileOperations.rename(directory.incomingStateDatabase, to: directory.stateDatabase)
        Failpoint.hit("install.swapped")
    }

    /// Finishes an installation that a crash interrupted, or discards one that had not begun. Call it at start-up,
    /// before opening the state database.
    ///
    /// - Returns: The position of the installed snapshot, if any.
    package static func resume(in directory: DataDirectory, log: LogStore) throws(StorageError) -> LogPosition? {
        guard let plan = try log.pendingInstallation() else {
            for suffix in FileOperations.databaseSuffixes {
                try FileOperations.remove(directory.incomingStateDatabase + suffix)
            }
            return nil
        }
        guard plan.position == log.compactionPoint.position else {
            throw .corrupted(
                file: directory.log, location: "table install",
                reason:
                    "a snapshot at entry \(plan.position.index) is being installed, but the log is compacted up to \(log.compactionPoint.position.index)"
            )
        }
        try swap(in: directory)
        try require(plan, in: directory)
        try log.finishInstall()
        return plan.position
    }

    /// Throws unless the state database is the snapshot that `plan` describes.
    private static func require(_ plan: LogStore.Installation, in directory: DataDirectory) throws(StorageError) {
        guard FileOperations.kind(directory.stateDatabase) != nil else {
            throw .corrupted(
                file: directory.stateDatabase, location: "the file",
                reason: "it is missing, and so is the snapshot that should replace it")
        }
        // A snapshot's first writer switches it to WAL mode in a transaction with a rollback journal. Only a writer can
        // roll that back after a crash (sqlite.org/rescode.html#readonly_rollback).
        if FileOperations.exists(directory.stateDatabase + "-journal") {
            try Connection(directory.stateDatabase, as: .stateWriter).close()
        }
        let reader = try StateReader(path: directory.stateDatabase, as: .reader)
        let state = try reader.state()
        reader.close()
        // If the swap was done earlier, the server may have applied more entries since.
        let isOlder = state.applied.index < plan.position.index
        let isDifferent =
            state.applied.index == plan.position.index
            && (state.applied != plan.position || state.hash.hex != plan.stateHash)
        if isOlder || isDifferent {
            throw .corrupted(
                file: directory.stateDatabase, location: "table state",
                reason:
                    "it is at entry \(state.applied.index) and does not match the snapshot at entry \(plan.position.index) that was being installed"
            )
        }
    }
}
