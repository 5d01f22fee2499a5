/// The number of cores that this process may use: the lower of its CPU affinity and the quotas of its cgroups.
struct UsableCores {
    let count: Int

    /// Half of the cores, because the replica's loop, the apply thread, the reads and the disk need the others.
    var defaultIOThreads: Int { min(max(1, count / 2), 8) }

    /// - Parameter read: Returns a file's contents.
    init(read: (String) -> String?) {
        var count = read("/proc/self/status").flatMap(Self.affinity) ?? 1
        // Each line is `ID:CONTROLLERS:PATH`, without controllers in version 2 (cgroups(7)).
        for line in (read("/proc/self/cgroup") ?? "").split(separator: "\n") {
            let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard fields.count == 3, fields[1].isEmpty || fields[1].split(separator: ",").contains("cpu") else { continue }
            // Every ancestor's quota applies. A container may see its own cgroup as the root.
            let names = fields[2].split(separator: "/")
            for depth in 0...names.count {
                let path = names.prefix(depth).map { "/" + $0 }.joined()
                let files =
                    fields[1].isEmpty
                    ? ["/sys/fs/cgroup\(path)/cpu.max"]
                    : ["quota", "period"].map { "/sys/fs/cgroup/cpu\(path)/cpu.cfs_\($0)_us" }
                if let cores = Self.cores(inQuota: files.compactMap(read).joined(separator: " ")) { count = min(count, cores) }
            }
        }
        self.count = count
    }

    private static func affinity(in status: String) -> Int? {
        let name = "Cpus_allowed:"
        return status.split(separator: "\n").first { $0.hasPrefix(name) }.map { line in
            max(1, line.dropFirst(name.count).reduce(0) { $0 + ($1.hexDigitValue ?? 0).nonzeroBitCount })
        }
    }

    /// - Parameter text: `QUOTA PERIOD`, where the quota is `max` or -1 if there is none.
    private static func cores(inQuota text: String) -> Int? {
        let numbers = text.split(whereSeparator: \.isWhitespace).compactMap { Int($0) }
        guard numbers.count == 2, numbers[0] > 0, numbers[1] > 0 else { return nil }
        return (numbers[0] - 1) / numbers[1] + 1
    }
}

extension HostEnvironment {
    var usableCores: UsableCores { UsableCores { if case .text(let text) = readFile($0) { text } else { nil } } }
}
