/// One of the two files that pair a data directory with its WAL directory: `member/wal-dir` and `log.db.owner`.
///
/// Format: the token on the first line, and the path of the other directory on the second.
struct DirectoryLink: Equatable {
    /// Random, and the same in both files. The member ID would not do: a compacted directory has the ID of its source.
    var token: String
    /// Absolute; relative to the data directory for a WAL directory inside it, so that the two can be copied together.
    var path: String

    init(token: String, path: String) {
        self.token = token
        self.path = path
    }

    /// Nil if the file is missing, unreadable or malformed. The simulator has no WAL directories.
    init?(file: String) {
        guard FileSystem.simulated == nil, var bytes = FileOperations.readSmallFile(file) else { return nil }
        if bytes.last == UInt8(ascii: "\n") { bytes.removeLast() }
        let lines = bytes.split(separator: UInt8(ascii: "\n"), maxSplits: 1).map { String(decoding: $0, as: UTF8.self) }
        guard lines.count == 2, !bytes.contains(0) else { return nil }
        self.init(token: lines[0], path: lines[1])
    }

    /// Writes nothing if the file is up to date, because a member must start on a full disk.
    func write(to file: String) throws(StorageError) {
        guard DirectoryLink(file: file) != self else { return }
        try FileOperations.replace(file, with: "\(token)\n\(path)\n")
    }
}
