/// A base snapshot, of which only the metadata has been read. `BackupFile.verify` checks the rest.
package struct BaseSnapshot: Equatable, Sendable {
    package let file: HistoryFile
    package let path: String
    package let timeline: Timeline
    package let mark: StateMark

    /// Opens an untrusted file.
    package init(_ file: HistoryFile, in directory: String) throws(StorageError) {
        let path = directory + "/" + file.name
        let (manifest, state, number) = try BackupFile.readMetadata(path)
        guard state.applied.index.value == file.start, manifest.member == file.member else {
            throw .corrupted(
                file: path, location: "its name",
                reason: "it has the state of member \(manifest.member) at index \(state.applied.index)")
        }
        (self.file, self.path) = (file, path)
        (timeline, mark) = (Timeline(cluster: manifest.cluster, number: number), StateMark(state))
    }
}
