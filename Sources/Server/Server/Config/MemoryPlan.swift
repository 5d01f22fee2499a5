/// The sizes that follow from `--memory-budget`. See docs/limits.md.
struct MemoryPlan: Equatable, Sendable {
    var budgetBytes = 512 << 20
    /// Whether the operator has set the budget.
    var isExplicit = false
    /// The memory of the cgroup or the machine.
    var usableBytes = 1 << 30

    static let allowedBytes = (16 << 20)...(1 << 50)

    /// A ceiling, which unlike a cache costs nothing while it is unused. So its default grows with the machine.
    var clientBytes: Int { isExplicit ? baseClientBytes : max(baseClientBytes, usableBytes / 4) }
    /// See `MemoryBudget.baseBytes`.
    var baseClientBytes: Int { budgetBytes / 2 }
    /// For the HTTP requests of the peer port, which no client may delay.
    var peerBytes: Int { budgetBytes / 8 }
    /// For the metrics ports, which often require no certificate, and so must not delay a client.
    var metricsBytes: Int { budgetBytes / 8 }
    /// The default limit. A connection can keep about 40 KiB without admission.
    var connections: Int { max(256, usableBytes / (64 << 10)) }
    /// One response at a time may exceed the client memory, as far as the process survives that.
    var responseBytes: Int { usableBytes / 4 }
    /// The limit for each of the results of one write: the data that it returns, and its events.
    var writeBytes: Int { min(budgetBytes / 4, 1 << 30) }
    var proposalBytes: Int { budgetBytes / 8 }
    var entryCacheBytes: Int { budgetBytes / 16 }
    /// A lease takes about 200 bytes on the leader.
    var leases: Int { budgetBytes / 512 }
    var v2CacheBytes: Int { budgetBytes / 64 }
}

extension MemoryPlan {
    /// The default: half of the usable memory up to 512 MiB, or a 32nd if that is more. On a large machine the kernel's
    /// page cache makes better use of the rest.
    ///
    /// - Parameter read: Returns a file's contents.
    init(read: (String) -> String?) {
        func firstNumber(in path: String) -> Int? {
            read(path)?.split(whereSeparator: \.isWhitespace).compactMap { Int($0) }.first
        }
        let files = Cgroup.directories(of: "memory", read: read).flatMap { directory in
            ["max", "high", "limit_in_bytes"].map { "\(directory)/memory.\($0)" }
        }
        // The first line is `MemTotal`, in KiB.
        let machineBytes = min(firstNumber(in: "/proc/meminfo") ?? 1 << 20, 1 << 40) << 10
        let usableBytes = files.compactMap(firstNumber).reduce(machineBytes, min)
        self.init(
            budgetBytes: max(min(usableBytes / 2, 512 << 20), usableBytes / 32, Self.allowedBytes.lowerBound),
            usableBytes: usableBytes)
    }
}
