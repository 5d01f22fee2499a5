import Codec
import Raft
import RaftLog
import Simulation
import StateStore
import StorageFiles
import TestSupport
import Testing
import V2Store

@Suite("The start after a power loss")
struct PowerLossStartTests {
    private static let path = "/sim/m/tree.db"
    private static let frameBytes = 24 + 4096

    private final class Member {
        let store: StateWriter
        private let machine: StateMachine

        init() throws {
            try StateWriter(path, maxV2Events: 1000).close()
            store = try StateWriter(path, maxV2Events: 1000)
            machine = try StateMachine(reader: StateReader(path: path, as: .reader), maxV2Events: 1000)
        }

        func commit(transactions: Int) throws {
            for _ in 0..<transactions {
                for _ in 0..<10 {
                    let index = machine.applied.index.next
                    var command = Command(.set, TreePath("/key/\(index.value * 7 % 50)"))
                    command.value = [UInt8](repeating: 0x76, count: 500)
                    let payload = CommandCodec.encode(command, time: 1, client: [], request: index.value)
                    _ = try machine.apply(LogEntry(index: index, term: 1, payload: payload))
                }
                try machine.flush(to: store)
            }
        }
    }

    /// Opens the file as a server does, and checks its contents.
    private func start() throws -> (doubt: StateWriter.Doubt?, applied: Index, hadGap: Bool) {
        var doubt: StateWriter.Doubt?
        let wal = try WALFile.inspect(Self.path + "-wal", afterPowerLoss: false)
        let store = try StateWriter(Self.path, maxV2Events: 1000, wal: wal) { doubt = $0 }
        try store.close()
        try StateWriter.verify(Self.path)
        return (doubt, store.state.applied.index, wal.isCorrupted)
    }

    @Test func endMarkerOfANewLogSurvivesAPowerLoss() throws {
        try FileSystem.$simulated.withValue(SimulatedDisk.files) {
            let disk = SimulatedDisk(seed: 1)
            let path = "/sim/m/log.db"
            try LogStore.create(path, identity: Identity(member: MemberID(1), cluster: ClusterID(2), origin: "test"))
            let log = try LogStore(path)
            try log.startMarkingEnd()
            disk.crash("/sim/m", seed: 1, keep: .nothing)
            log.closeWithoutWriting()
            withExtendedLifetime(disk) {
                #expect((try? LogFiles.readEndMarker(of: path))?.count == LogFiles.endMarkerBytes)
            }
        }
    }

    @Test func powerLossAtAnyCallLeavesConsistentFileThatNeedsNoVerification() throws {
        var gaps = 0
        for seed: UInt64 in 1...120 {
            try FileSystem.$simulated.withValue(SimulatedDisk.files) {
                let disk = SimulatedDisk(seed: seed)
                var durable = Index(0)
                do {
                    let member = try Member()
                    disk.crash("/sim/m", afterCalls: seed, seed: seed, keep: seed % 3 == 0 ? .any : .subset)
                    #expect(throws: StorageError.self) {
                        for round in 0..<100 {
                            try member.commit(transactions: 5)
                            _ =
                                try round % 2 == 0
                                ? member.store.checkpointIfDue(force: true) : member.store.truncateWAL()
                            durable = member.store.durable.index
                        }
                    }
                }
                let found = try start()
                #expect(found.doubt == nil && found.applied >= durable, "seed \(seed)")
                if found.hadGap { gaps += 1 }
            }
        }
        #expect(gaps > 0)
    }

    /// Repeats `erase` with a power loss at each of its calls, until it gets to its end.
    private func losePowerAtEachCall<Store>(
        prepare: () throws -> Store, erase: (Store) throws -> Void, check: () throws -> Void
    )
        throws
    {
        let seedsPerCall = UInt64(Soak.count(2, soak: 8))
        var seed = seedsPerCall
        var hasCrashed = true
        while hasCrashed {
            try FileSystem.$simulated.withValue(SimulatedDisk.files) {
                let disk = SimulatedDisk(seed: seed)
                defer { extendLifetime(disk) }
                do {
                    let store = try prepare()
                    disk.crash(
                        "/sim/m", afterCalls: seed / seedsPerCall, seed: seed, keep: seed % 2 == 0 ? .any : .subset)
                    let result = Result { try erase(store) }
                    hasCrashed = disk.hasCrashed("/sim/m")
                    guard hasCrashed else { return try result.get() }
                }
                try check()
            }
            seed += 1
        }
        #expect(seed / seedsPerCall > 12, "the erasure has written something")
    }

    @Test func powerLossWhileErasingLeavesTheStateIntact() throws {
        try losePowerAtEachCall { () throws -> Member in
            let member = try Member()
            try member.commit(transactions: 12)
            _ = try member.store.checkpointIfDue(force: true)
            return member
        } erase: { member in
            _ = try ErasurePass(member.store).step()
        } check: {
            let found = try start()
            #expect(found.doubt == nil && found.applied == 120)
        }
    }

    @Test func powerLossWhileErasingLeavesTheLogIntact() throws {
        let path = "/sim/m/log.db"
        try losePowerAtEachCall { () throws -> LogStore in
            try LogStore.create(path, identity: Identity(member: MemberID(1), cluster: ClusterID(2), origin: "test"))
            let log = try LogStore(path)
            for index: UInt64 in 1...30 {
                let payload = CommandCodec.encode(Command(.set, TreePath("/key")), time: 1, client: [], request: index)
                try log.write(HardState(term: 1, commit: 0), [LogEntry(index: Index(index), term: 1, payload: payload)])
            }
            _ = try log.compactStep(upTo: 20)
            return log
        } erase: { log in
            _ = try log.erase(rebuilds: true)
        } check: {
            let entries = try LogStore(path).entries(after: 20, limit: 100)
            #expect(entries.count == 10)
        }
    }

    @Test("A bit flip costs a verification exactly if a checkpoint had reached its frame", arguments: [false, true])
    func bitFlipIsVerifiedOnlyInCheckpointedFrame(isCheckpointed: Bool) throws {
        try FileSystem.$simulated.withValue(SimulatedDisk.files) {
            let disk = SimulatedDisk(seed: 1)
            let member = try Member()
            try member.commit(transactions: 2)
            let end = try #require(FileOperations.size(Self.path + "-wal"))
            // This reader keeps the WAL from restarting after the checkpoint.
            let reader = try StateReader(path: Self.path, as: .reader)
            try reader.beginRead()
            _ = try reader.members()
            #expect(try member.store.checkpointIfDue(force: true))
            try member.commit(transactions: 3)
            disk.crash("/sim/m", seed: 1, keep: .everything)
            #expect(disk.flip(Self.path + "-wal", at: end + 1000 - (isCheckpointed ? Self.frameBytes : 0), bit: 0))
            var doubt: StateWriter.Doubt?
            let store = try? StateWriter(Self.path, maxV2Events: 1000) { doubt = $0 }
            #expect(doubt == (isCheckpointed ? .lostCheckpointedFrames : nil))
            if !isCheckpointed { #expect(store?.state.applied.index == 20) }
        }
    }

    @Test(arguments: [false, true])
    func gapIsVerifiedWithoutValidMarker(isRemoved: Bool) throws {
        try FileSystem.$simulated.withValue(SimulatedDisk.files) {
            let disk = SimulatedDisk(seed: 1)
            let member = try Member()
            try member.commit(transactions: 4)
            disk.crash("/sim/m", seed: 1, keep: .everything)
            #expect(disk.flip(Self.path + "-wal", at: 1000, bit: 0))
            let marker = Self.path + "-checkpoint"
            if isRemoved { try FileOperations.remove(marker) } else { #expect(disk.flip(marker, at: 0, bit: 0)) }
            #expect(try start().doubt == .unrecordedCheckpoint)
        }
    }
}
