/// A text file at `member/snap/db`, where etcd has its database.
///
/// Start scripts take a directory without that file for an empty one, and replace the member. etcd cannot open the
/// marker, and so does not start an empty store next to ours. It would initialise an empty file.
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
