import History

/// The v2 directories with a TTL that existed at `--to` and are gone. Writing a node would create them again without one, so a
/// node that was meant to vanish with its directory would stay forever.
struct LostDirectories {
    /// On the TTL clock, by path.
    var expirations: [[UInt8]: Int64] = [:]
    /// False if the user may not read some of the directories.
    var isComplete = true

    /// - Parameter difference: A node's changes from `--to` up to the present.
    mutating func add(_ difference: KeyDifference) {
        guard let before = difference.before, before.isDirectory, difference.after?.created != before.created else { return }
        expirations[difference.key] = difference.last.action == .expire ? 0 : before.expiration
    }

    /// Nearest first, without the root.
    static func ancestors(of path: [UInt8]) -> [[UInt8]] {
        path.indices.dropFirst().reversed().filter { path[$0] == UInt8(ascii: "/") }.map { Array(path[..<$0]) }
    }
}
