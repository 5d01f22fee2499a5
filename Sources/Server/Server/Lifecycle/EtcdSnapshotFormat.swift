import Codec
import Glibc
import Logging
import Recovery
import ReplicaRuntime
import StateTransfer
import StorageFiles
import V3API

/// Converts the backups that the Snapshot call sends into etcd's format, for `--snapshot-format etcd`.
struct EtcdSnapshotFormat: SnapshotFormat {
    /// The place for temporary files.
    let directory: String
    private let logger = Logger(label: "etcdserver")

    func convert(_ backup: CopySource, isCancelled: @Sendable () -> Bool) throws -> CopySource {
        do throws(StorageError) {
            return try WritePacer.run { () throws(StorageError) in try write(backup, isCancelled: isCancelled) }
        } catch {
            if !isCancelled() { logger.warning("snapshot failed: \(error)") }
            throw error
        }
    }

    /// The conversion needs the backup as a file. Only one backup is sent at a time, so the names are free.
    private func write(_ backup: CopySource, isCancelled: () -> Bool) throws(StorageError) -> CopySource {
        // Both files are on the data volume, and must not take the space that writes need.
        let needed = StateCopy.freeBytesNeeded(toCopy: 2 * Int(backup.size))
        guard FileOperations.freeBytes(directory) ?? .max >= needed else {
            throw .diskFull(
                "etcd's format needs \(needed) more bytes; run `etcliteutl export` to write it to another disk")
        }
        let input = directory + "/backup"
        let output = directory + "/backup.etcd"
        defer { for path in [input, output] { unlink(path) } }
        try backup.write(to: input, isCancelled: isCancelled)
        backup.close()
        let descriptor = open(output, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw .failed("cannot create \(output): \(FileOperations.errorText(errno))") }
        defer { close(descriptor) }
        // etcd trusts its snapshot, and no later check could compare the keys with the state hash.
        _ = try BackupFile.verify(input, threads: .one)
        let notices = try EtcdExport.convert(backup: input, to: descriptor, isCancelled: isCancelled)
        for notice in notices { logger.warning("snapshot in etcd's format: \(notice)") }
        return try CopySource(consuming: output)
    }
}
