/// The number of cores that this process may use: the lower of its CPU affinity and the quotas of its cgroups.
struct UsableCores {
    let count: Int

    /// Half of the cores, because the replica's loop, the apply thread, the reads and the disk need the others.
    var defaultIOThreads: Int { min(max(1, count / 2), 8) }

    /// - Parameter read: Returns a file's contents.
    init(read: (String) -> String?) {
        var count = read("/proc/self/status").flatMap(Self.affinity) ?? 1
        for directory in Cgroup.directories(of: "cpu", read: read) {
            let quota = ["max", "cfs_quota_us", "cfs_period_us"].compactMap { read("\(directory)/cpu.\($0)") }
            if let cores = Self.cores(inQuota: quota.joined(separator: " ")) { count = min(count, cores) }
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

/// The control groups of this process, in versions 1 and 2 (cgroups(7)).
enum Cgroup {
    /// The directories whose limits apply: those of the group and of its ancestors. A container may see its own group
    /// as the root.
    static func directories(of controller: Substring, read: (String) -> String?) -> [String] {
        (read("/proc/self/cgroup") ?? "").split(separator: "\n").flatMap { line -> [String] in
            // Each line is `ID:CONTROLLERS:PATH`, without controllers in version 2.
            let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard fields.count == 3, fields[1].isEmpty || fields[1].split(separator: ",").contains(controller) else {
                return []
            }
            let root = fields[1].isEmpty ? "/sys/fs/cgroup" : "/sys/fs/cgroup/\(controller)"
            let names = fields[2].split(separator: "/")
            return (0...names.count).map { depth in root + names.prefix(depth).map { "/\($0)" }.joined() }
        }
    }
}
