import Glibc

/// A text file at `member/snap/db`, where etcd has its database.
///
/// Start scripts take a directory without that file for an empty one, and replace the member. etcd cannot open the marker, and so
/// does not start an empty store next to ours. It would initialise an empty file.
package enum EtcdMarker {
    private static let text = """
        This data directory belongs to etclite. This file holds no data, and a copy of it is NOT a backup.
        It keeps etcd from starting here. To make a backup, run: etcliteutl backup DATA-DIR FILE

        """

    /// Creates the marker in a member directory, unless its place is taken.
    package static func create(in member: String) throws(StorageError) {
        guard (FileOperations.size(member + "/snap/db") ?? 0) == 0 else { return }
        try FileOperations.makeDurableDirectory(member + "/snap")
        try FileOperations.replace(member + "/snap/db", with: text)
    }

    package static func isMarker(_ path: String) -> Bool {
        FileOperations.size(path) == text.utf8.count && FileOperations.readSmallFile(path) == Array(text.utf8)
    }
}

extension DataDirectory {
    /// Whether etcd has a database, a snapshot or a WAL here. Empty directories, which installers create, do not count.
    package var holdsEtcdFiles: Bool {
        for name in ["snap", "wal"] where FileOperations.isDirectory(member + "/" + name) {
            let directory = member + "/" + name
            if access(directory, R_OK | X_OK) != 0, !isInitialised { return true }
            if FileOperations.names(in: directory).contains(where: { $0.hasSuffix("." + name) }) { return true }
        }
        let database = member + "/snap/db"
        guard let bytes = FileOperations.size(database), !EtcdMarker.isMarker(database) else { return false }
        // A corrupt marker must not stop a member. bbolt's smallest file has four pages.
        return !isInitialised || bytes > 4096
    }
}
