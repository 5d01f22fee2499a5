import Codec
import Members
import Raft
import SQLite
import StateStore
import StorageFiles
import TestSupport
import Testing

@Suite("State checksum")
struct StateChecksumTests {
    private let directory: TemporaryDirectory
    private let path: String

    private static let one = Member(id: MemberID(1), name: "one", peerURLs: ["http://a:1", "http://a:2"])
    private static let two = Member(id: MemberID(2), name: "two", peerURLs: ["http://b:1"])

    init() throws {
        directory = try TemporaryDirectory()
        path = directory.file("tree.db")
    }

    private func add(_ member: Member, to fixture: StateFixture) throws {
        let payload = MembershipCodec.encode(.add(member), time: 1, request: 1)
        _ = try fixture.stateMachine.apply(
            LogEntry(index: fixture.stateMachine.applied.index.next, term: 1, payload: payload))
    }

    private func set(_ fixture: StateFixture) throws {
        _ = try fixture.stateMachine.apply(Logs.entry(fixture.stateMachine.applied.index.value + 1))
    }

    /// A state database with one member and ten keys.
    private func makeSmallDatabase() throws -> StateFixture {
        let fixture = try StateFixture(path)
        try add(Self.one, to: fixture)
        for _ in 0..<10 { try set(fixture) }
        try fixture.flush()
        return fixture
    }

    private func edit(_ sql: String) throws {
        let connection = try Connection(path, as: .stateWriter)
        try connection.execute(sql)
        connection.close()
    }

    private func requireCorruption(_ location: String, of file: String? = nil, _ body: () throws -> Void) throws {
        let error = try #require(throws: StorageError.self) { try body() }
        guard case .corrupted(file ?? path, location, let reason) = error else {
            Issue.record("\(error)")
            return
        }
        #expect(reason.contains("etcliteutl replay"))
    }

    @Test("Members checkpointed from a transaction that the WAL then lost are detected, although the nodes match")
    func membersFromLaterTransactionAreDetected() throws {
        let fixture = try makeSmallDatabase()
        #expect(try fixture.store.checkpointIfDue(force: true))
        try set(fixture)
        try fixture.flush()
        guard case .intact(let keptFrames) = try WALFile.inspect(path + "-wal") else {
            Issue.record("the WAL is not intact")
            return
        }
        try add(Self.two, to: fixture)
        try set(fixture)
        try fixture.flush()
        // Only the last transaction has the members page. The older one, which survives, has the pages of state, nodes
        // and events.
        #expect(try fixture.store.checkpointIfDue(force: true))
        var image = try DiskImage(of: path)
        image.wal[32 + keptFrames * (24 + 4096) + 1000] ^= 1
        let crashed = directory.file("crashed.db")
        try image.restore(to: crashed)
        let reader = try Connection(crashed, as: .reader)
        #expect(try reader.integer("SELECT applied_index FROM state") == 12)
        #expect(try reader.integer("SELECT count(*) FROM members") == 2)
        reader.close()
        try requireCorruption("table state, checksum", of: crashed) { _ = try StateWriter(crashed, maxV2Events: 1000) }
        try requireCorruption("table state, checksum", of: crashed) { try StateWriter.verify(crashed) }
    }

    @Test(
        "A change to any metadata that applying depends on is detected at start-up",
        arguments: [
            "UPDATE members SET learner = 1", "DELETE FROM members", "UPDATE members SET peer_urls = 'http://a:1'",
            "UPDATE members SET removed = 1", "INSERT INTO members VALUES ('2', '', '', '', 0, 0, '')",
            "UPDATE state SET applied_index = 12", "UPDATE state SET applied_term = 2",
            "UPDATE state SET applied_time = 3",
            "UPDATE state SET keys_index = 10", "UPDATE state SET cluster_version = '9.9.0'",
            "UPDATE state SET checksum = checksum + 1",
            "DELETE FROM events WHERE \"index\" = 1", "DELETE FROM events WHERE \"index\" = 11", "DELETE FROM events",
        ])
    func modifiedMetadataIsDetectedAtStart(sql: String) throws {
        try makeSmallDatabase().close()
        try edit(sql)
        try requireCorruption("table state, checksum") { _ = try StateWriter(path, maxV2Events: 1000) }
        try requireCorruption("table state, checksum") { try StateWriter.verify(path) }
        try requireCorruption("table state, checksum") { _ = try StateReader(path: path, as: .reader).state() }
    }

    @Test("A gap in the events is found by the full verification")
    func gapInEventsIsFoundByFullVerification() throws {
        try makeSmallDatabase().close()
        try edit("DELETE FROM events WHERE \"index\" = 5")
        _ = try StateWriter(path, maxV2Events: 1000)
        try requireCorruption("table events") { try StateWriter.verify(path) }
    }

    @Test("The checksum stays valid across flushes of members, keys, trimmed events and empty entries")
    func checksumStaysValidAcrossFlushes() throws {
        let fixture = try StateFixture(path, maxV2Events: 5)
        try add(Self.one, to: fixture)
        try fixture.restart()
        for round in 0..<8 {
            if round == 3 { try add(Self.two, to: fixture) }
            if round == 6 {
                let empty = EntryPayload(kind: .empty)
                _ = try fixture.stateMachine.apply(
                    LogEntry(index: fixture.stateMachine.applied.index.next, term: 2, payload: empty))
            } else {
                for _ in 0..<round { try set(fixture) }
            }
            try fixture.restart()
            #expect(try fixture.reader.state() == fixture.stateMachine.state)
            #expect(try fixture.reader.members() == fixture.stateMachine.members)
        }
        try fixture.close()
        try StateWriter.verify(path)
    }
}
