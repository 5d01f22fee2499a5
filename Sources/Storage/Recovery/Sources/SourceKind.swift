import Archiving
import EtcdFormats
import StorageFiles

/// What a path on a command line is, as far as a glance shows. The raw value is for messages.
package enum SourceKind: String, Sendable {
    case directory = "a data directory"
    case archive = "an archive"
    case backup = "a backup"
    case etcdSnapshot = "a snapshot of etcd"
    case etcdDirectory = "a data directory of etcd"

    /// Returns nil for anything else.
    package init?(_ path: String) {
        let directory: DataDirectory = DataDirectory(path: path)
        if !FileOperations.isDirectory(path) {
            let isOfEtcd: Bool = BoltFile.isBoltFile(path)
            guard isOfEtcd || (try? ReadOnlyOpen.validateBackupFile(path)) != nil else { return nil }
            self = isOfEtcd ? .etcdSnapshot : .backup
        } else if FileOperations.kind(directory.member) != nil {
            // One of our own directories may have a stray file of etcd.
            self = !directory.isInitialised && directory.holdsEtcdFiles ? .etcdDirectory : .directory
        } else {
            guard Archive(path) != nil else { return nil }
            self = .archive
        }
    }

    /// Takes anything else for what it resembles, whose reader then says what is wrong with it.
    package init(assuming path: String, in source: ArchiveSource = ArchiveSource()) {
        self =
            source.isRemote ? .archive : SourceKind(path) ?? (FileOperations.isDirectory(path) ? .directory : .backup)
    }

    /// The others have one state.
    package var hasHistory: Bool { self == .directory || self == .archive }
    package var isOfEtcd: Bool { self == .etcdSnapshot || self == .etcdDirectory }
}
