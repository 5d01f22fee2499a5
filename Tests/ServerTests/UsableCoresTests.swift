import Testing

@testable import Server

@Suite("The default of --io-threads")
struct UsableCoresTests {
    private static let sixteen = [
        "/proc/self/status": "Name:\tetclite\nCpus_allowed:\t000000ff,000000ff\nCpus_allowed_list:\t0-7\n"
    ]

    @Test(
        arguments: [
            ([:], 16),
            (["/proc/self/cgroup": "0::/\n", "/sys/fs/cgroup/cpu.max": "max 100000\n"], 16),
            (["/proc/self/cgroup": "0::/\n", "/sys/fs/cgroup/cpu.max": "6400000 100000\n"], 16),
            (["/proc/self/cgroup": "0::/a.slice/b.service\n", "/sys/fs/cgroup/a.slice/cpu.max": "250000 100000\n"], 3),
            (
                [
                    "/proc/self/cgroup": "5:cpuset:/\n4:cpu,cpuacct:/docker/1\n",
                    "/sys/fs/cgroup/cpu/cpu.cfs_quota_us": "200000\n",
                    "/sys/fs/cgroup/cpu/cpu.cfs_period_us": "100000\n",
                ], 2
            ),
        ] as [([String: String], Int)])
    func lowestOfAffinityAndQuotasCounts(files: [String: String], expected: Int) {
        #expect(UsableCores { files[$0] ?? Self.sixteen[$0] }.count == expected)
    }

    @Test(arguments: [("1", 1), ("3", 1), ("7", 1), ("f", 2), ("ffff", 8), ("ffffffff", 8)])
    func halfOfTheCoresServeConnections(mask: String, expected: Int) {
        #expect(
            UsableCores { $0 == "/proc/self/status" ? "Cpus_allowed:\t\(mask)\n" : nil }.defaultIOThreads == expected)
    }
}
