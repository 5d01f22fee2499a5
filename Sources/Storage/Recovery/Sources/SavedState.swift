import EtcdFormats
import GoCompat
import History
import OperatorText
import Raft
import StateStore
import StateTransfer
import StorageFiles

/// A backup, or a snapshot or data directory of etcd, verified in full. Each has one state and no history.
package struct SavedState {
    /// The file itself, or a temporary backup with the contents of the snapshot.
    let backup: String
    /// Warnings for the operator.
    private(set) var notices: [String] = []
    /// Whether it is the directory of one of several members of etcd.
    private(set) var hasOtherMembers: Bool = false
    private let scratch: ScratchDirectory?

    init(_ path: String, _ kind: SourceKind) throws(StorageError) {
        guard kind.isOfEtcd else {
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
        notices = outcome.omissionNotices
        hasOtherMembers = outcome.memberCount > 1
    }

    /// Rejects a moment that such a file cannot show, without the minutes that verifying it may take.
    package static func requireState(at moment: Moment, in path: String, _ kind: SourceKind) throws(StorageError) {
        guard moment != .latest, !kind.hasHistory else { return }
        let isOther: Bool
        var state: String = ""
        if kind.isOfEtcd {
            let file: String = kind == .etcdDirectory ? path + "/member/snap/db" : path
            switch moment {
            case .index(let index): isOther = index < (try MVCCDatabase(file).applied)
            case .revision(let revision): isOther = revision < (try SnapshotSummary(file).revision)
            // A snapshot does not record when it was made.
            case .time: isOther = true
            }
        } else {
            try ReadOnlyOpen.validateBackupFile(path)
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
            "\(path): \(kind.rawValue) has only one state\(state); name no point in time, or read a data directory of etclite or an archive"
        )
    }
}
