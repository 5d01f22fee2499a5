import Codec
import MVCC
import SQLite
import StateStore
import StorageFiles
import TestDoubles
import TestSupport
import Testing

@Suite("Lease checkpoints on disk")
struct LeaseCheckpointTests {
    private let directory: TemporaryDirectory
    private var path: String { directory.file("tree.db") }

    init() throws { directory = try TemporaryDirectory() }

    @Test func entryHasStableFormAndRejectsNegativeTimes() {
        let command = MVCCCommand.checkpoint(
            LeaseCheckpoint(clock: 70, deadlines: [0x2a: 9000, 1: LeaseCheckpoint.reset]))
        var payload = MVCCCodec.encode(command, time: 1, client: [], request: 1)
        #expect(payload.operation == 11 && payload.path == Array("70".utf8))
        #expect(payload.value == Array("0000000000000001 0\n000000000000002a 9000".utf8))
        #expect(MVCCCodec.decodeLeaseChange(payload) == command)
        payload.value = Array("0000000000000001 -1".utf8)
        #expect(MVCCCodec.decode(payload) == nil)
    }

    @Test(arguments: Soak.seeds(2, soak: 4))
    func randomCheckpointsAgreeWithModelAcrossRestarts(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let store = try MVCCFixture(path)
        for step in 0..<300 {
            let lease = Int64(1 + random.below(3))
            switch random.below(12) {
            case 0: store.fixture.freeze()
            case 1: try store.fixture.write()
            case 2: try store.fixture.finishWriting()
            case 3: try store.fixture.restart()
            case 4, 5: try store.apply(.grant(lease: lease, seconds: 60))
            case 6: try store.apply(.revoke(leases: [lease], isExpiry: false))
            default:
                let deadline = random.chance(30) ? LeaseCheckpoint.reset : Int64(1 + random.below(9999))
                try store.apply(
                    .checkpoint(LeaseCheckpoint(clock: Int64(step + random.below(9)), deadlines: [lease: deadline])))
            }
            var found = LeaseCheckpoint(clock: store.stateMachine.leases.clock)
            for (id, lease) in store.stateMachine.leases.byID.elements {
                found.apply(LeaseCheckpoint(deadlines: [id: lease.deadline]))
            }
            #expect(found == store.model.table.leaseCheckpoint)
        }
        try store.fixture.close()
    }

    @Test(arguments: ["UPDATE state SET lease_clock = 8000", "UPDATE lease_checkpoints SET deadline = 71"])
    func editedCheckpointFailsStateChecksum(edit: String) throws {
        let store = try MVCCFixture(path)
        try store.apply(.grant(lease: 1, seconds: 60))
        try store.apply(.checkpoint(LeaseCheckpoint(clock: 70, deadlines: [1: 9000])))
        try store.fixture.close()
        let connection = try Connection(path, as: .stateWriter)
        try connection.execute(edit)
        connection.close()
        #expect(throws: StorageError.self) { try StateReader(path: path, as: .reader).state() }
    }
}
