import EtcdFormats
import GoCompat
import History
import OperatorText
import Raft
import StateStore
import StateTransfer
import StorageFiles

/// A backup or a snapshot of etcd, verified in full. Either has one state and no history.
package struct SavedState {
    /// The file itself, or a temporary backup with the contents of the snapshot.
    let backup: String
    private let scratch: ScratchDirectory?

    init(_ path: String) throws(StorageError) {
        guard BoltFile.isBoltFile(path) else {
            _ = try Backup.inspect(of: path)
            backup = path
            scratch = nil
            return
        }
        let directory: ScratchDirectory = try ScratchDirectory(prefix: nil)
        let converted: String = directory.path + "/converted.db"
        let outcome: EtcdImport.Outcome = try EtcdImport(path, skipsDigest: false).write(
            to: converted, as: .intermediate)
        guard outcome.corruptMembers.isEmpty else {
            throw .rejected(
                "etcd had a CORRUPT alarm, so \(path) may hold corrupt data. To read it anyway, name the directory that "
                    + "etcliteutl restore --skip-hash-check makes from it")
        }
        _ = try BackupFile.reportingErrors(path, inPlaceOf: converted) { () throws(StorageError) in
            try BackupFile.verify(converted)
        }
        backup = converted
        scratch = directory
    }

    /// `a backup` or `a snapshot of etcd`, by the first bytes of the file; nil if it is neither.
    package static func kind(of path: String) -> String? {
        guard !FileOperations.isDirectory(path) else { return nil }
        if BoltFile.isBoltFile(path) { return "a snapshot of etcd" }
        return (try? ReadOnlyOpen.validateBackupFile(path)) == nil ? nil : "a backup"
    }

    /// Rejects a moment that such a file cannot show, without the minutes that verifying it may take.
    package static func requireState(at moment: Moment, in path: String) throws(StorageError) {
        guard moment != .latest, let kind = kind(of: path) else { return }
        let isOther: Bool
        var state: String = ""
        if BoltFile.isBoltFile(path) {
            switch moment {
            case .index(let index): isOther = index < (try MVCCDatabase(path).applied)
            case .revision(let revision): isOther = revision < (try SnapshotSummary(path).revision)
            // A snapshot does not record when it was made.
            case .time: isOther = true
            }
        } else {
            let (manifest, metadata, _): (CopyManifest, StateMetadata, UInt32) = try BackupFile.readMetadata(path)
            let position: HistoryPosition = StateMark(metadata).position
            state = ", here \(position.text)"
            switch moment {
            case .index(let index): isOther = index < position.index
            case .revision(let revision):
                isOther = KeySpace.allCases.allSatisfy { position.revision(of: $0) != revision }
            case .time(let time):
                // The keys may have changed right after the backup was made.
                let made: Int64 = RFC3339.nanoseconds(parsingWithoutZone: manifest.created) ?? position.time
                isOther = !(position.time...max(made, position.time)).contains(time)
            }
        }
        guard isOther else { return }
        throw .rejected(
            "\(path): \(kind) has only one state\(state); name no point in time, or read a data directory or an archive"
        )
    }
}
