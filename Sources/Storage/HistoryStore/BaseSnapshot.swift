import StateStore
import StateTransfer
import StorageFiles

/// A base snapshot, of which only the metadata has been read. `verify` checks the rest.
package struct BaseSnapshot: Equatable, Sendable {
    package let file: HistoryFile
    package let path: String
    package let timeline: Timeline
    package let mark: StateMark
    private let source: (any HistoryFileSource)?

    /// Opens an untrusted file.
    package init(_ file: HistoryFile, in directory: String, source: (any HistoryFileSource)? = nil) throws(StorageError)
    {
        let path = directory + "/" + file.name
        let (manifest, state, number) = try file.read(in: directory, from: source, BackupFile.readMetadata)
        guard state.applied.index.value == file.start, manifest.member == file.member else {
            throw .corrupted(
                file: path, location: "its name",
                reason: "it has the state of member \(manifest.member) at index \(state.applied.index)")
        }
        self.file = file
        self.path = path
        self.source = source
        timeline = Timeline(cluster: manifest.cluster, number: number)
        mark = StateMark(state)
    }

    package static func == (left: Self, right: Self) -> Bool { left.path == right.path && left.mark == right.mark }

    /// Runs `body` with the path of the plain SQLite file, which may be a temporary copy.
    func read<Value>(_ body: (String) throws(StorageError) -> Value) throws(StorageError) -> Value {
        try file.read(in: FileOperations.directoryOf(path), from: source, body)
    }

    package func verify() throws(StorageError) {
        _ = try read { (path) throws(StorageError) in try BackupFile.verify(path) }
    }
}
