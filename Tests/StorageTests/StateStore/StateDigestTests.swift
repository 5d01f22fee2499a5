import Auth
import Codec
import MVCC
import Members
import Raft
import RaftLog
import StateStore
import StateTransfer
import StorageFiles
import TestSupport
import Testing
import V2Store

@Suite("State digests")
struct StateDigestTests {
    private let directory: TemporaryDirectory

    init() throws { directory = try TemporaryDirectory() }

    private static func keys(_ operation: Command.Operation, _ path: String) -> EntryPayload {
        var command = Command(operation, TreePath(path))
        command.isRecursive = true
        return CommandCodec.encode(command, time: 1, client: [], request: 0)
    }

    private static func revisions(_ command: MVCCCommand) -> EntryPayload {
        MVCCCodec.encode(command, time: 1, client: [], request: 0)
    }

    private static let changes: [(part: String, payload: EntryPayload)] = [
        ("keys", keys(.set, "/a/b")), ("keys", revisions(.operation(.put(PutRequest(key: [1], value: [2]))))),
        ("compaction revision", revisions(.compact(revision: 1))), ("leases", revisions(.grant(lease: 1, seconds: 5))),
        ("users and roles", V2AuthCodec.encode(.setUser(name: [97], password: [98]), time: 1, client: [], request: 0)),
        ("users and roles", V3AuthCodec.encode(.addRole([97]), time: 1, client: [], request: 0)),
        (
            "membership",
            MembershipCodec.encode(.add(Member(id: MemberID(1), peerURLs: ["http://a:1"])), time: 1, request: 0)
        ),
    ]

    private func apply(_ payload: EntryPayload, to fixture: StateFixture) throws {
        _ = try fixture.stateMachine.apply(
            LogEntry(index: fixture.stateMachine.applied.index.next, term: 1, payload: payload))
    }

    @Test func everyChangeAltersDigestAndRestartDoesNot() throws {
        let fixture = try StateFixture(directory.file("tree.db"))
        try apply(.empty, to: fixture)
        let revoke = (part: "leases", payload: Self.revisions(.revoke(leases: [1], isExpiry: false)))
        for (part, payload) in Self.changes + [revoke] {
            let before = try #require(fixture.stateMachine.digests().last)
            try apply(payload, to: fixture)
            let after = try #require(fixture.stateMachine.digests().last)
            #expect(after.differences(from: before).contains(part))
            try fixture.restart()
            #expect(fixture.stateMachine.digests() == [after])
        }
    }

    @Test func staleHashIsNeverReported() throws {
        let stale = try StateFixture(directory.file("late.db"), maxHashedSubtreeNodes: 2)
        let exact = try StateFixture(directory.file("exact.db"))
        for fixture in [stale, exact] {
            for number in 1...11 { try apply(Self.keys(.set, "/d/\(number)"), to: fixture) }
            try fixture.flush()
            for payload in [Self.keys(.delete, "/d"), .empty] { try apply(payload, to: fixture) }
        }
        let indexes = [exact, stale].map { fixture in fixture.stateMachine.digests().map { $0.position.index.value } }
        #expect(indexes[0] == [8, 12, 13])
        #expect(indexes[1] == [8])
        try stale.flush()
        #expect(stale.stateMachine.digests().last == exact.stateMachine.digests().last)
    }

    /// Mutates valid entries at random. Those that a follower would accept must apply, and leave a state database that
    /// opens.
    @Test func applicableEntriesLeaveValidState() throws {
        var generator = SeededGenerator(seed: 1)
        let put = Operation.put(PutRequest(key: [1], value: [2]))
        var range = RangeRequest(KeyRange([0], .open))
        range.limit = 1
        range.revision = 1
        range.order = .descending
        let all = Operation.delete(DeleteRequest(KeyRange([], .open)))
        let commands: [MVCCCommand] = [
            .operation(.txn(Txn(success: [put, put, all, put, .range(range)]))), .operation(.range(range)),
            .operation(all),
            .grant(lease: 0, seconds: .min), .revoke(leases: [0, 1, 1], isExpiry: true),
        ]
        let publish = MembershipChange.publish(MemberID(1), name: "a", clientURLs: ["a", "b,c"])
        var seeds = [MembershipCodec.encode(publish, time: 1, request: 0)]
        seeds += Self.changes.map { $0.payload }
        seeds += commands.map { Self.revisions($0) }
        seeds += Command.Operation.allCases.map { Self.keys($0, "/a/b") }
        let fixture = try StateFixture(directory.file("tree.db"))
        func mutate(_ bytes: [UInt8]) -> [UInt8] {
            guard !bytes.isEmpty, generator.chance(35) else { return bytes }
            var bytes = bytes
            bytes[generator.below(bytes.count)] = generator.pick([0, 1, 2, 10, 32, 44, 47, 127, 128, 255])
            return generator.chance(20) ? Array(bytes.dropLast()) : bytes
        }
        for round in 1...4000 {
            var payload = generator.pick(seeds)
            payload.path = mutate(payload.path)
            payload.value = mutate(payload.value)
            payload.options = mutate(payload.options)
            payload.time = generator.pick([.min, -1, 0, 1, .max])
            if payload.isApplicable { try apply(payload, to: fixture) }
            guard round % 200 == 0 else { continue }
            let before = fixture.stateMachine.digests().last
            try fixture.restart()
            #expect(fixture.stateMachine.digests().last == before)
            try StateCheck.run(fixture.path)
        }
    }

    @Test(arguments: ["revision", "index"])
    func snapshotThatWouldStopItsReceiverIsRejected(fault: String) throws {
        let log = directory.file("log.db")
        let file = directory.file("snapshot")
        try Logs.createSmall(log)
        let store = try LogStore(log)
        let fixture = try StateFixture(directory.file("tree.db"))
        try store.write(nil, [Logs.entry(1)])
        _ = try fixture.stateMachine.apply(Logs.entry(1))
        try fixture.flush()
        func verify() throws {
            _ = try SnapshotFile.verify(file, cluster: Logs.identity.cluster)
        }
        try PreparedCopy(.snapshot(log: log), of: fixture.path, identity: Logs.identity, at: file).save()
        try verify()
        var buffer = WriteBuffer()
        buffer.state = fixture.store.state
        switch fault {
        case "revision": buffer.state.revisions.current = .max
        default: buffer.state.keysIndex = UInt64(Int64.max)
        }
        try fixture.store.write(buffer)
        try FileOperations.remove(file)
        try PreparedCopy(.snapshot(log: log), of: fixture.path, identity: Logs.identity, at: file).save()
        #expect(throws: StorageError.self) { try verify() }
    }
}
