import Codec
import Raft
import RaftLog
import Simulation
import StorageFiles
import Testing

@Suite("The log under power loss")
struct PowerLossTests {
    private static let path = "/sim/m/log.db"

    /// Writes term changes, which modify one word of a page, and small entries to a WAL that restarts frequently.
    @Test("The log opens after any power loss and contains all acknowledged writes", arguments: UInt64(1)...12)
    func logOpensAndKeepsAcknowledgedWritesAfterPowerLoss(seed: UInt64) throws {
        var files = SimulatedDisk.files
        files.logFrames = 80
        try FileSystem.$simulated.withValue(files) { try runCrashLoop(seed) }
    }

    /// After a kill, the next start sees writes that were never synced, and a follower would acknowledge them.
    @Test(
        "Entries seen at startup survive a power loss, even if a kill came between their write and their sync",
        arguments: UInt64(1)...40)
    func entriesSeenAtStartSurvivePowerLoss(seed: UInt64) throws {
        try FileSystem.$simulated.withValue(SimulatedDisk.files) {
            let disk = SimulatedDisk(seed: seed)
            try LogStore.create(
                Self.path, identity: Identity(member: MemberID(1), cluster: ClusterID(2), origin: "test"))
            try FileOperations.synchronize("/sim/m")
            func append(_ store: LogStore) throws {
                let payload = EntryPayload(kind: .keys, value: [UInt8](repeating: 0x76, count: 3000), request: 0)
                try store.write(
                    HardState(term: 1, vote: MemberID(1), commit: 0),
                    [LogEntry(index: store.tail.position.index.next, term: 1, payload: payload)])
            }
            do {
                let store = try LogStore(Self.path)
                disk.crash("/sim/m", afterCalls: seed, seed: seed, keep: .unsynced)
                while true { try append(store) }
            } catch { guard disk.hasCrashed("/sim/m") else { throw error } }
            let found = try LogStore(Self.path).tail
            disk.crash("/sim/m", seed: seed, keep: .nothing)
            #expect(try LogStore(Self.path).tail == found)
        }
    }

    private func runCrashLoop(_ seed: UInt64) throws {
        var random = SimulatedRandom(seed: seed)
        let disk = SimulatedDisk(seed: seed)
        let identity = Identity(member: MemberID(1), cluster: ClusterID(2), origin: "test")
        try LogStore.create(Self.path, identity: identity)
        try FileOperations.synchronize("/sim/m")
        var acknowledged = (term: Term(0), last: Index(0))
        for _ in 1...60 {
            do {
                let store = try LogStore(Self.path)
                #expect(store.hardState.term >= acknowledged.term && store.tail.position.index >= acknowledged.last)
                acknowledged = (store.hardState.term, store.tail.position.index)
                disk.crash("/sim/m", afterCalls: random.within(1...60), seed: random.next())
                while true {
                    var entries: [LogEntry] = []
                    let term = Term(acknowledged.term.value + 1)
                    if random.happens(30) {
                        let payload = EntryPayload(
                            kind: .keys, value: [UInt8](repeating: 0x76, count: random.below(60)), request: 0)
                        entries = [LogEntry(index: acknowledged.last.next, term: term, payload: payload)]
                    }
                    try store.write(HardState(term: term, vote: MemberID(1), commit: 0), entries)
                    acknowledged = (term, entries.last?.index ?? acknowledged.last)
                    try store.checkpointIfDue()
                }
            } catch {
                guard disk.hasCrashed("/sim/m") else { throw error }
            }
        }
    }
}
