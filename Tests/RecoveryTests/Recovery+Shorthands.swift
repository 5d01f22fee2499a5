import History
import Recovery
import StorageFiles

extension Replay {
    init(to index: UInt64) { self.init(to: .index(index)) }
}

extension ArchiveRestore {
    func run(as member: Restore, into path: String) throws(StorageError) -> Report {
        try run(as: member, with: DirectoryBuilder(path))
    }
}
