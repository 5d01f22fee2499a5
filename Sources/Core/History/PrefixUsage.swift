import MVCC

/// The result of `du`: keys and bytes below a prefix, by group.
package struct UsageReport: Equatable, Sendable {
    package struct Amount: Equatable, Sendable {
        package var keys: Int64
        /// The sizes of the keys and their current values.
        package var bytes: Int64
        /// The same for the v3 revisions that the next compaction may remove, including deletions.
        package var oldBytes: Int64

        package init(keys: Int64 = 0, bytes: Int64 = 0, oldBytes: Int64 = 0) {
            self.keys = keys
            self.bytes = bytes
            self.oldBytes = oldBytes
        }

        package var allBytes: Int128 { Int128(bytes) + Int128(oldBytes) }

        package mutating func add(_ other: Amount) {
            keys = Int64(clamping: Int128(keys) + Int128(other.keys))
            bytes = Int64(clamping: Int128(bytes) + Int128(other.bytes))
            oldBytes = Int64(clamping: Int128(oldBytes) + Int128(other.oldBytes))
        }
    }

    package struct Group: Equatable, Sendable {
        /// A prefix that ends with a slash, or a whole key.
        package var prefix: [UInt8]
        package var amount: Amount
    }

    package var prefix: [UInt8]
    /// The largest groups, largest first.
    package var groups: [Group]
    /// The sum of the groups that are not listed.
    package var other = Amount()

    package var total: Amount { groups.reduce(into: other) { $0.add($1.amount) } }
}

/// Sums keys and bytes by the path components that follow a prefix, in bounded memory.
///
/// If the keys are added in key order, a group is complete when the next one starts, so the largest groups are exact
/// however many small ones are dropped. In another order, a part of a group may be counted as `other` once there are
/// more than `maxGroups`.
package struct PrefixUsage: Sendable {
    /// Longer group names are cut, so that huge keys cannot exhaust memory.
    private static let maxNameBytes = 1024

    package let depth: Int
    private let maxGroups: Int
    private var usage: UsageReport

    /// - Parameters:
    ///   - depth: The number of path components after the prefix that name a group.
    ///   - maxGroups: The number of groups in the report.
    package init(prefix: [UInt8], depth: Int = 1, maxGroups: Int = 1000) {
        self.depth = max(1, depth)
        self.maxGroups = min(max(1, maxGroups), 100_000)
        usage = UsageReport(prefix: prefix, groups: [])
    }

    /// Counts one key that begins with the prefix.
    ///
    /// - Parameter valueBytes: Nil for a key of which only old revisions count.
    package mutating func add(key: [UInt8], valueBytes: Int?, oldBytes: Int = 0) {
        let name = key.prefix(nameLength(of: key))
        let amount = UsageReport.Amount(
            keys: valueBytes == nil ? 0 : 1,
            bytes: valueBytes.map { Int64(clamping: Int128(key.count) + Int128($0)) } ?? 0, oldBytes: Int64(oldBytes))
        if usage.groups.last?.prefix[...] == name { return usage.groups[usage.groups.count - 1].amount.add(amount) }
        add(amount, to: Array(name))
    }

    /// Adds a group of another report; nil stands for its `other`.
    package mutating func add(_ amount: UsageReport.Amount, to group: [UInt8]?) {
        guard let group else { return usage.other.add(amount) }
        if usage.groups.count >= 2 * maxGroups { usage = report }
        usage.groups.append(UsageReport.Group(prefix: group, amount: amount))
    }

    package var report: UsageReport {
        var groups: [UsageReport.Group] = []
        for group in usage.groups.sorted(by: { $0.prefix.compareBytes(to: $1.prefix) < 0 }) {
            if groups.last?.prefix == group.prefix {
                groups[groups.count - 1].amount.add(group.amount)
            } else {
                groups.append(group)
            }
        }
        groups.sort {
            $0.amount.allBytes != $1.amount.allBytes
                ? $0.amount.allBytes > $1.amount.allBytes : $0.prefix.compareBytes(to: $1.prefix) < 0
        }
        let other = groups.dropFirst(maxGroups).reduce(into: usage.other) { $0.add($1.amount) }
        return UsageReport(prefix: usage.prefix, groups: Array(groups.prefix(maxGroups)), other: other)
    }

    /// A slash directly after the prefix ends no component, so `/app` and `/app/` give the same groups.
    private func nameLength(of key: [UInt8]) -> Int {
        let end = min(key.count, usage.prefix.count + Self.maxNameBytes)
        var length = usage.prefix.count + 1
        var components = 0
        while length < end, components < depth {
            if key[length] == UInt8(ascii: "/") { components += 1 }
            length += 1
        }
        return length
    }
}
