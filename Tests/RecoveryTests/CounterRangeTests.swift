import MVCC
import Raft
import Recovery
import SQLite
import StateStore
import StateTransfer
import StorageFiles
import Testing

@Suite("Backups with counters out of range")
struct CounterRangeTests {
    /// If such a backup were restored, a write would overflow on every member and at every restart, or a read would
    /// loop forever.
    @Test(arguments: [
        "state SET revision = \(Int64.max)", "state SET change = \(Int64.max)", "state SET compacted = -1",
        "revisions SET depth = \(Int64.max)", "revisions SET previous = change", "revisions SET jump = change",
    ])
    func backupWithCounterOutOfRangeIsRejected(assignment: String) throws {
        let scratch = TestDirectory()
        let identity = Identity(member: MemberID(1), cluster: ClusterID(2), origin: "test")
        _ = try BackupFile.make(to: scratch("backup"), identity: identity) { (new: StateImport) throws(StorageError) in
            try new.apply(.operation(.put(PutRequest(key: [1], value: [2]))))
            try new.finish(at: LogPosition(index: 1, term: 1))
        }
        let connection = try Connection(scratch("backup"), as: .scratch)
        try connection.execute("UPDATE state SET checksum = NULL")
        #expect(throws: Never.self) { try Backup.inspect(of: scratch("backup")) }
        try connection.execute("UPDATE \(assignment)")
        connection.close()
        #expect(throws: StorageError.self) {
            try Restore(name: nil, peerURLs: nil, bump: 0).run(scratch("backup"), into: scratch("restored"))
        }
    }
}
