import Testing

@testable import Server

@Suite("The default of --memory-budget")
struct MemoryPlanTests {
    @Test(
        arguments: [
            ([:], 2048),
            (["/proc/self/cgroup": "0::/\n", "/sys/fs/cgroup/memory.max": "max\n"], 2048),
            (["/proc/self/cgroup": "0::/a/b\n", "/sys/fs/cgroup/a/memory.max": "268435456\n"], 128),
            (
                [
                    "/proc/self/cgroup": "4:memory:/a\n",
                    "/sys/fs/cgroup/memory/a/memory.limit_in_bytes": "4294967296\n",
                ], 512
            ),
        ] as [([String: String], Int)])
    func budgetFollowsTheLowerOfMachineAndCgroup(files: [String: String], mebibytes: Int) {
        let plan = MemoryPlan { $0 == "/proc/meminfo" ? "MemTotal: 67108864 kB\nMemFree: 5 kB\n" : files[$0] }
        #expect(plan.budgetBytes == mebibytes << 20)
        #expect(mebibytes == 128 ? plan.connections == 4096 : plan.connections >= 16_384)
    }

    @Test(arguments: [(256, 64), (1024, 256), (16_384, 256), (65_536, 1024)])
    func clientsGetAQuarterOfTheMachineOrHalfOfAnExplicitBudget(machine: Int, halfOfBudget: Int) {
        var plan = MemoryPlan { $0 == "/proc/meminfo" ? "MemTotal: \(machine << 10) kB\n" : nil }
        #expect(plan.clientBytes >> 20 == machine / 4)
        #expect(plan.baseClientBytes >> 20 == halfOfBudget)
        plan.isExplicit = true
        #expect(plan.clientBytes >> 20 == halfOfBudget)
    }
}
