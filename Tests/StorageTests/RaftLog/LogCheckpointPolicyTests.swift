import RaftLog
import StorageFiles
import Testing

@Suite("Checkpoint policy of the log")
struct LogCheckpointPolicyTests {
    @Test("The limit falls with the free space, down to a minimum", arguments: [(1024, 8192), (60, 2048), (0, 512)])
    func limitFollowsFreeSpace(freeMiB: Int, limitKiB: Int) {
        let budget = SpaceBudget(freeBytes: freeMiB << 20)
        #expect(LogCheckpointPolicy.dueBytes(limit: 8 << 20, budget: budget) == limitKiB << 10)
    }
}
