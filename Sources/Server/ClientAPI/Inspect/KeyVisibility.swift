import Auth
import History
import MVCC

/// The keys of a selection that a caller may see in the history and in the usage: those that they may read now.
struct KeyVisibility: Sendable {
    private let keys: KeySelection
    private let access: AuthStores
    /// The caller's name in the API of the keys; nil for a guest, or while that API's authentication is off.
    private let user: AuthName?

    init(_ keys: KeySelection, to user: AuthName?, in access: AuthStores) {
        self.keys = keys
        self.user = user
        self.access = access
    }

    /// Nil if the caller may see all selected keys. That depends on permissions only, so it reveals nothing about
    /// existing keys.
    var filter: (([UInt8]) -> Bool)? {
        if keys.range.end == .single, allows(keys.range.start) { return nil }
        // No key is empty, so a permission for all keys starts at the zero byte.
        let range = KeyRange(keys.range.start.isEmpty ? [0] : keys.range.start, keys.range.end)
        let isComplete = keys.space == .v3 ? access.v3.allows(user, .read, range) : seesHiddenNodes
        if isComplete { return nil }
        return { allows($0) }
    }

    /// The selection, confined to the caller's permissions. `filter` alone is not enough: the duration of a scan shows
    /// how many keys its range has, so a caller could spell out the names of other keys by halving ranges.
    var keysToScan: KeySelection {
        guard filter != nil else { return keys }
        var confined = keys
        confined.permitted = keys.space == .v3 ? access.v3.readableRanges(user) : readablePaths
        confined.range.start = withoutHiddenName(keys.range.start)
        if case .before(let end) = keys.range.end { confined.range.end = .before(withoutHiddenName(end)) }
        return confined
    }

    /// The caller's permissions for the selection, except those that would reveal a hidden name.
    var readableRanges: [KeyRange] {
        keysToScan.extent.filter { keys.space == .v3 || startOfHiddenName(in: $0.start) == nil }
    }

    /// Moves a bound that lies among the hidden nodes of a v2 directory to their start. It then selects the same
    /// visible keys, but cannot divide the hidden ones.
    func withoutHiddenName(_ bound: [UInt8]) -> [UInt8] {
        guard keys.space == .v2, !seesHiddenNodes, let start = startOfHiddenName(in: bound) else { return bound }
        return Array(bound[...start])
    }

    /// The v2 patterns as sorted, disjoint ranges.
    private var readablePaths: [KeyRange] {
        let ranges = access.v2.readablePatterns(user).flatMap { pattern -> [KeyRange] in
            let range =
                pattern.last == UInt8(ascii: "*")
                ? KeySelection(.v2, prefix: pattern.dropLast()).range : KeyRange(pattern)
            return range.start.last == UInt8(ascii: "/") ? [KeyRange(range.start.dropLast()), range] : [range]
        }
        // Two of them overlap only if one contains the other, and that one sorts first.
        let sorted = ranges.sorted {
            $0.start == $1.start ? $0.end != .single && $1.end == .single : $0.start.compareBytes(to: $1.start) < 0
        }
        return sorted.reduce(into: []) { if $0.last?.contains($1.start) != true { $0.append($1) } }
    }

    /// Whether the selection is one key, and the caller may not read it.
    var isDenied: Bool { keys.range.end == .single && !allows(keys.range.start) }

    /// The selected v2 directory, if the caller may read only something in it.
    var unreadableDirectory: KeySelection? {
        guard let path = keys.subtree, !isReadable(path), !readableRanges.isEmpty else { return nil }
        return KeySelection(.v2, KeyRange(path))
    }

    /// Whether the key's name alone keeps the caller from seeing it.
    func isHidden(_ key: [UInt8]) -> Bool { keys.space == .v2 && isReadable(key) && !allows(key) }

    private func allows(_ key: [UInt8]) -> Bool {
        guard keys.space == .v2 else { return access.v3.allows(user, .read, KeyRange(key)) }
        return isReadable(key) && (seesHiddenNodes || startOfHiddenName(in: key) == nil)
    }

    /// The v2 API reads the same node with and without a trailing slash.
    private func isReadable(_ path: [UInt8]) -> Bool {
        [path, path + [UInt8(ascii: "/")]].contains { access.v2.allows(user, .read, $0, recursive: false) }
    }

    /// The v2 API never lists hidden nodes, so their names are revealed only to callers who may also download a backup.
    private var seesHiddenNodes: Bool { access.v2.isEnabled ? access.v2.isRoot(user) : !access.v3.isEnabled }

    /// The offset of the first hidden segment that the caller did not name.
    private func startOfHiddenName(in path: [UInt8]) -> Int? {
        let named = keys.range.end == .single ? path.count : keys.subtree?.count ?? 0
        return path.indices.dropFirst(named + 1).first {
            path[$0 - 1] == UInt8(ascii: "/") && path[$0] == UInt8(ascii: "_")
        }
    }
}
