import Testing

@testable import Server

@Suite("File descriptor budget")
struct FileDescriptorBudgetTests {
    @Test(
        "Every use gets a share, and the total stays within the limit",
        arguments: [151, 190, 256, 1024, 4096, 65_536, 1 << 20, .max] as [UInt64])
    func everyUseGetsShareWithinLimit(limit: UInt64) {
        let budget = FileDescriptorBudget(limit: limit)
        #expect(budget.clients >= 40 && budget.peers >= 20 && budget.metrics >= 4)
        // The remainder covers the files and one snapshot in each direction.
        #expect(UInt64(budget.clients + budget.peers + budget.metrics) + 60 <= limit)
    }

    @Test("With a high limit, most descriptors go to clients, as in etcd")
    func highLimitGoesMostlyToClients() {
        #expect(FileDescriptorBudget(limit: 1024).clients > 700)
        #expect(FileDescriptorBudget(limit: 1 << 20).clients > 1_000_000)
    }
}
