import History
import Recovery
import StorageFiles

extension Replay {
    init(to index: UInt64) { self.init(exactlyTo: .index(index)) }

    /// Keeps the revisions and the leases, for a comparison with a model.
    init(exactlyTo moment: Moment?) {
        self.init(to: moment)
        bump = 0
    }
}

extension ArchiveRestore {
    func run(as member: Restore, into path: String) throws(StorageError) -> Report {
        try run(as: member, with: DirectoryBuilder(path))
    }
}
