import Glibc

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
    ///
    /// It does replace a link to `tree.db`. That would go stale when a snapshot replaces the database, and keep values
    /// that `forget` has to erase.
    package static func create(in member: String) throws(StorageError) {
        guard (FileOperations.size(member + "/snap/db") ?? 0) == 0 || isStateDatabase(in: member) else { return }
        try FileOperations.makeDurableDirectory(member + "/snap")
        try FileOperations.replace(member + "/snap/db", with: text)
    }

    /// Whether the file is a hard link to `tree.db`, or a copy of one. A backup is neither: somebody who has put one there
    /// expects its keys to be served.
    static func isStateDatabase(in member: String) -> Bool {
        let path: String = member + "/snap/db"
        // A link is not opened, because closing it would release this process's locks on the database.
        if FileOperations.isSame(path, member + "/tree.db") { return true }
        let descriptor: Int32 = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        var header: [UInt8] = [UInt8](repeating: 0, count: 20)
        // Byte 19 is 2 in a database with a WAL (https://sqlite.org/fileformat.html, section 1.3.3).
        return read(descriptor, &header, header.count) == header.count && header.starts(with: "SQLite format 3".utf8)
            && header[19] == 2
    }

    package static func isMarker(_ path: String) -> Bool {
        FileOperations.size(path) == text.utf8.count && FileOperations.readSmallFile(path) == Array(text.utf8)
    }
}
