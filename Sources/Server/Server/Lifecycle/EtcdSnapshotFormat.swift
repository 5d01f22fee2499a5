import ClientAPI
import Glibc
import Logging
import Recovery
import ReplicaRuntime
import Storage

/// Converts the backups that the Snapshot call sends into etcd's format, for `--snapshot-format etcd`.
struct EtcdSnapshotFormat: SnapshotFormat {
    private let logger = Logger(label: "etcdserver")

    func convert(_ backup: String, isCancelled: @Sendable () -> Bool) -> Result<ConvertedSnapshot, SnapshotConversionError> {
        WorkerThread.lowerPriority()
        do throws(StorageError) {
            return .success(try write(backup, isCancelled: isCancelled))
        } catch {
            if !isCancelled() { logger.warning("snapshot failed: \(error)") }
            return .failure(SnapshotConversionError("snapshot failed: \(error)"))
        }
    }

    private func write(_ backup: String, isCancelled: () -> Bool) throws(StorageError) -> ConvertedSnapshot {
        // Both files are on the data volume, and must not take the space that writes need.
        let needed = StateCopy.freeBytesNeeded(toCopy: FileOperations.size(backup) ?? 0)
        guard FileOperations.freeBytes(backup) ?? .max >= needed else {
            throw .diskFull("etcd's format needs \(needed) more bytes; run `etcliteutl export` to write it to another disk")
        }
        let path = backup + ".etcd"
        let descriptor = open(path, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw .failed("cannot create \(path): \(FileOperations.errorText(errno))") }
        // Without a name, the file disappears when it is closed.
        unlink(path)
        do throws(StorageError) {
            let notices = try EtcdExport.convert(backup: backup, to: descriptor, isCancelled: isCancelled)
            for notice in notices { logger.warning("snapshot in etcd's format: \(notice)") }
            return ConvertedSnapshot(descriptor: descriptor, size: UInt64(clamping: lseek(descriptor, 0, SEEK_END)))
        } catch {
            close(descriptor)
            throw error
        }
    }
}
