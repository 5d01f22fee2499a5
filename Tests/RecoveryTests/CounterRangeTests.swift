import Raft
import Recovery
import Revisions
import SQLite
import Storage
import Testing

@Suite("Backups with counters out of range")
struct CounterRangeTests {
    /// After such a restore a write would overflow, on every member and at every start, or a read would never end.
    @Test(arguments: [
        "state SET revision = \(Int64.max)", "state SET change = \(Int64.max)", "state SET compacted = -1",
        "revisions SET depth = \(Int64.max)", "revisions SET previous = change", "revisions SET jump = change",
    ])
    func backupWithCounterOutOfRangeIsRefused(assignment: String) throws {
        let place = Workplace()
        let identity = Identity(member: MemberID(1), cluster: MemberID(2), origin: "test")
        _ = try BackupFile.make(to: place("backup"), identity: identity) { (new: TreeImport) throws(StorageError) in
            try new.apply(.operation(.put(PutRequest(key: [1], value: [2]))))
            try new.finish(at: LogPosition(index: 1, term: 1))
        }
        let connection = try Connection(place("backup"), as: .scratch)
        try connection.execute("UPDATE state SET checksum = NULL")
        #expect(throws: Never.self) { try Backup.look(at: place("backup")) }
        try connection.execute("UPDATE \(assignment)")
        connection.close()
        #expect(throws: RecoveryError.self) {
            try Restore(name: nil, peerURLs: nil, token: "t").run(place("backup"), into: place("restored"))
        }
    }
}
