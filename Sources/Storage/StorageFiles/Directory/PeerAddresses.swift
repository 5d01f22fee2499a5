/// The file `member/peers`: the peer URLs of the other members, one a line. A member needs them when `tree.db` is lost.
package struct PeerAddresses: Sendable {
    private let path: String

    package init(in directory: DataDirectory) { path = directory.member + "/peers" }

    /// Nil if the file is missing or unreadable.
    package func read() -> [String]? { FileOperations.readSystemFile(path)?.split(separator: "\n").map(String.init) }

    package func write(_ urls: [String]) throws(StorageError) {
        guard read() != urls else { return }
        try FileOperations.replace(path, with: urls.map { $0 + "\n" }.joined())
    }
}
