/// A preview for a terminal. A few items are listed as they are. Many become counts by prefix and a sample for each
/// action, followed by all warnings.
package struct ShortPreview {
    private struct Group {
        let action: String
        var prefixes = PrefixCounts()
        var sample: [String] = []
    }

    /// About one screen.
    package static let maxListed = 30
    private static let maxSampled = 3

    private var count = 0
    private var listed: [String] = []
    private var groups: [Group] = []
    private var warnings: [String] = []

    package init() {}

    /// - Parameter action: A verb, such as `restore`.
    package mutating func add(_ action: String, key: [UInt8], lines: @autoclosure () -> [String]) {
        count += 1
        if count <= Self.maxListed { listed += lines() }
        let position = groups.firstIndex { $0.action == action } ?? groups.count
        if position == groups.count { groups.append(Group(action: action)) }
        groups[position].prefixes.add(key)
        if groups[position].prefixes.total <= Self.maxSampled { groups[position].sample += lines() }
    }

    /// Adds an item that is always shown, such as a conflict.
    package mutating func addWarning(_ lines: [String]) {
        if count <= Self.maxListed { listed += lines }
        warnings += lines
    }

    package var lines: [String] {
        guard count > Self.maxListed else { return listed }
        var lines: [String] = []
        for group in groups {
            lines.append("\(group.prefixes.total) to \(group.action):")
            lines += group.prefixes.lines
        }
        lines.append("For example:")
        lines += groups.flatMap(\.sample)
        lines.append("To see all, run the command with `--dry-run | less`.")
        return lines + warnings
    }
}

/// Counts keys by directory, at the deepest level that has few of them.
private struct PrefixCounts {
    /// More than the kinds of objects in a usual Kubernetes cluster.
    private static let maxCounted = 100
    private static let maxShown = 6

    private(set) var total = 0
    private var counts: [[UInt8]: Int] = [:]
    /// The most slashes in a prefix. It starts above that of any usual key.
    private var depth = 16

    mutating func add(_ key: [UInt8]) {
        total += 1
        counts[prefix(of: key), default: 0] += 1
        while counts.count > Self.maxCounted {
            depth -= 1
            counts = Dictionary(counts.map { (prefix(of: $0.key), $0.value) }, uniquingKeysWith: +)
        }
    }

    private func prefix(of key: [UInt8]) -> [UInt8] {
        let slashes = key.indices.filter { key[$0] == UInt8(ascii: "/") }
        return slashes.prefix(depth).last.map { Array(key[...$0]) } ?? []
    }

    /// The largest first.
    var lines: [String] {
        let sorted = counts.sorted {
            $0.value == $1.value ? $0.key.lexicographicallyPrecedes($1.key) : $0.value > $1.value
        }
        let shown = sorted.filter { !$0.key.isEmpty }.prefix(Self.maxShown)
        let rest = shown.reduce(total) { $0 - $1.value }
        var lines = shown.map { "  \($0.value) in \(KeyFormat.format($0.key))" }
        if rest > 0 { lines.append("  \(rest) " + (shown.isEmpty ? "without a common directory" : "elsewhere")) }
        return lines
    }
}
