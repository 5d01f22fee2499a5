import Raft
import StateStore
import StorageFiles

/// The place at which one member archives one timeline.
struct ArchiveSite: Sendable {
    let store: any ArchiveDestination
    let timeline: Timeline
    let member: MemberID
    /// The member's directory for temporary files.
    let transfer: String

    /// For the audit, which only a store that can be read has.
    var reader: any ArchiveReader {
        get throws(StorageError) {
            guard let reader = store as? any ArchiveReader else { throw .rejected("\(store.path) cannot be read") }
            return reader
        }
    }

    var directory: String { store.locate(timeline).directory }
    /// The `HistoryFile.prefix` of the timeline's files.
    var prefix: Timeline? { store.locate(timeline).prefix }

    /// The name that a file of the member's history has here.
    func archived(_ file: HistoryFile) -> HistoryFile {
        HistoryFile(file.kind, member: file.member, prefix: prefix, isCompressed: true)
    }

    func path(of file: HistoryFile) -> String { directory + "/" + file.name }

    /// A directory has its own temporary files. They can then be renamed into place, and a hostile file there cannot
    /// fill the member's volume.
    var scratchDirectory: String { store.isLocal ? directory : transfer }

    /// One name for each purpose, so that crashes cannot leave many.
    func scratchPath(_ purpose: String) -> String { "\(scratchDirectory)/\(purpose)-\(member).partial" }

    func makeScratchDirectory() throws(StorageError) {
        try FileOperations.makeDurableDirectory(scratchDirectory, withParents: false)
    }
}
