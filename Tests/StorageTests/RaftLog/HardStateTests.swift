import Raft
import RaftLog
import SQLite
import StateStore
import StorageFiles
import TestSupport
import Testing

@Suite("Integrity of the hard state")
struct HardStateTests {
    private let directory: TemporaryDirectory
    private let path: String
    private let state = HardState(term: 0x1234, vote: MemberID(0x8e9e_05c5_2164_694d), commit: 3)

    init() throws {
        directory = try TemporaryDirectory()
        path = directory.file("log.db")
        try Logs.createSmall(path)
        let store = try LogStore(path)
        try store.write(state, Logs.entries(1...10))
        _ = try store.compactStep(upTo: 2)
        try store.close()
        let connection = try Connection(path, as: .durableWriter)
        try connection.checkpoint(.truncate)
        connection.close()
    }

    private func edit(_ sql: String, _ file: String) throws {
        let connection = try Connection(file, as: .durableWriter)
        try connection.execute(sql)
        connection.close()
    }

    private func corruption(_ file: String) throws -> (location: String, reason: String) {
        let error = try #require(throws: StorageError.self) { try LogStore(file) }
        guard case .corrupted(file, let location, let reason) = error else {
            Issue.record("\(error)")
            return ("", "")
        }
        return (location, reason)
    }

    @Test("Any bit flip in the hard state page either fails the start or changes nothing")
    func bitFlipInHardStatePageIsDetectedOrHarmless() throws {
        let bytes = try Files.read(path)
        let page = (Logs.hardStatePage - 1) * 1024..<Logs.hardStatePage * 1024
        // The page header, and the page's only cell at its end.
        let used = Array(page.prefix(12)) + Array(page.suffix(64))
        var found = 0
        for position in used {
            for bit in 0..<8 {
                var corrupted = bytes
                corrupted[position] ^= 1 << UInt8(bit)
                try DiskImage(main: corrupted, wal: []).restore(to: path)
                do {
                    let store = try LogStore(path)
                    #expect(store.hardState == state, "byte \(position - page.lowerBound), bit \(bit)")
                } catch {
                    found += 1
                }
            }
        }
        #expect(found > 200)
    }

    @Test(
        "An unreadable vote is corruption, never an empty vote",
        arguments: ["zz", "8e9e05c52164694d0", "08e9e05c52164694d", "8E9E05C52164694D", " ", "0"])
    func unreadableVoteIsCorruptionNotEmpty(text: String) throws {
        try edit("UPDATE hard_state SET vote = '\(text)'", path)
        let (location, reason) = try corruption(path)
        #expect(location == "table hard_state, vote" && reason.contains(text))
    }

    @Test(
        "A cleared or changed vote, a changed term or a cleared checksum is detected",
        arguments: ["vote = ''", "vote = '1'", "term = 4661", "checksum = 0"])
    func modifiedHardStateFailsChecksum(assignment: String) throws {
        try edit("UPDATE hard_state SET \(assignment)", path)
        #expect(try corruption(path).location == "table hard_state, checksum")
    }

    @Test(
        "A modified compaction point is detected",
        arguments: ["term = 2", "checksum = checksum + 1", "row_checksum = 0"])
    func modifiedCompactionPointFailsChecksum(assignment: String) throws {
        try edit("UPDATE snapshots SET \(assignment)", path)
        #expect(try corruption(path).location == "table snapshots, index 2")
    }

    @Test("A valid row that contradicts the log is corruption: a term that is too low, or lost committed entries")
    func hardStateInconsistentWithLogIsCorruption() throws {
        let store = try LogStore(path)
        try store.write(HardState(term: 0, commit: 3), [])
        try store.close()
        #expect(try corruption(path).location == "table hard_state, term")
        try edit("DELETE FROM log WHERE \"index\" > 2", path)
        #expect(try corruption(path).location == "table hard_state, commit")
    }

    @Test(
        "A header that forbids writes is corruption, because reads would work and every write would fail",
        arguments: ["log.db", "tree.db"])
    func headerThatForbidsWritesIsCorruption(name: String) throws {
        let directory = try TemporaryDirectory()
        let path = directory.file(name)
        func open() throws {
            if name == "log.db" { try LogStore(path).close() } else { try StateWriter(path, maxV2Events: 1).close() }
        }
        if name == "log.db" { try LogStore.create(path, identity: Logs.identity) }
        try open()
        var bytes = try Files.read(path)
        bytes[18] ^= 0x20
        try Files.write(bytes, to: path)
        // While the page is also in the WAL, the copy in the database file is not read.
        try? FileOperations.remove(path + "-wal")
        let error = #expect(throws: StorageError.self) { try open() }
        guard case .corrupted(path, _, _) = error else {
            Issue.record("\(String(describing: error))")
            return
        }
    }
}
