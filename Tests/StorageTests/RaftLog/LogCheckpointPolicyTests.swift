import Storage
import Testing

@Suite("Checkpoint policy of the log")
struct LogCheckpointPolicyTests {
    @Test("Large entries wait for the limit; small commits are checkpointed incrementally")
    func smallCommitsAreCheckpointedEarlier() {
        let policy = LogCheckpointPolicy(limit: 8 << 20, budget: .unlimited)
        #expect(policy.dueBytes(walBytes: 4 << 20, entryBytes: 4 << 20) == 8 << 20)
        #expect(policy.dueBytes(walBytes: 4 << 20, entryBytes: 100 << 10) == 8 << 20)
        #expect(policy.dueBytes(walBytes: 4 << 20, entryBytes: 500 << 10) == 0)
    }

    @Test("The limit falls with the free space, down to a minimum", arguments: [(1024, 8192), (60, 2048), (0, 512)])
    func limitFollowsFreeSpace(freeMiB: Int, limitKiB: Int) {
        let policy = LogCheckpointPolicy(limit: 8 << 20, budget: SpaceBudget(freeBytes: freeMiB << 20))
        #expect(policy.dueBytes(walBytes: 0, entryBytes: 0) == limitKiB << 10)
    }
}
