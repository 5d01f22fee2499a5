import Codec
import Raft
import Simulation
import StateStore
import StorageFiles
import Testing
import V2Store

@Suite("A state database whose process is killed during a checkpoint")
struct CheckpointKillTests {
    private static let path = "/sim/m/tree.db"

    /// A full verification would take time proportional to the size of the database.
    @Test("The next start does not verify the file, and checkpoints only on request", arguments: UInt64(1)...24)
    func restartNeitherVerifiesNorCheckpoints(calls: UInt64) throws {
        try FileSystem.$simulated.withValue(SimulatedDisk.files) {
            let disk = SimulatedDisk(seed: calls)
            try StateWriter(Self.path, maxV2Events: 1000).close()
            let store = try StateWriter(Self.path, maxV2Events: 1000)
            let stateMachine = try StateMachine(reader: StateReader(path: Self.path, as: .reader), maxV2Events: 1000)
            for index: UInt64 in 1...400 {
                var command = Command(.set, TreePath("/key/\(index)"))
                command.value = [UInt8](repeating: 0x76, count: 500)
                _ = try stateMachine.apply(
                    LogEntry(
                        index: Index(index), term: 1,
                        payload: CommandCodec.encode(command, time: 1, client: [], request: index)))
            }
            try store.write(#require(stateMachine.freeze()))
            disk.crash("/sim/m", afterCalls: calls, seed: calls, keep: .unsynced)
            #expect(throws: StorageError.self) { _ = try store.checkpointIfDue(force: true) }
            #expect(disk.hasCrashed("/sim/m"))

            let size = FileOperations.size(Self.path + "-wal") ?? 0
            let next = try StateWriter(
                Self.path, maxV2Events: 1000, wal: WALFile.inspect(Self.path + "-wal", afterPowerLoss: false))
            #expect(next.state == store.state && next.durable == .origin)
            #expect(
                size > 100_000 && FileOperations.size(Self.path + "-wal") == size,
                "a verification would have emptied the WAL")
            #expect(try next.checkpointIfDue(force: true))
            #expect(next.durable == store.state.applied)
            try next.close()
        }
    }
}
