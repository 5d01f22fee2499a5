import Auth
import History
import MVCC

/// The keys of a selection that a caller may see in the history and in the usage: those that they may read now.
struct KeyVisibility: Sendable {
    let keys: KeySelection
    private let access: V2AuthStore
    /// The caller's name in the API of the keys; nil for a guest, or while that API's authentication is off.
    private let user: AuthName?

    init(_ keys: KeySelection, to user: AuthName?, in access: V2AuthStore) {
        (self.keys, self.user, self.access) = (keys, user, access)
    }

    /// Nil if the caller may see all selected keys. That depends on permissions only, so it reveals nothing about existing keys.
    var filter: (([UInt8]) -> Bool)? {
        if keys.range.end == .single, allows(keys.range.start) { return nil }
        // No key is empty, so a permission for all keys starts at the zero byte.
        let range = KeyRange(keys.range.start.isEmpty ? [0] : keys.range.start, keys.range.end)
        let isComplete = keys.space == .v3 ? access.v3.allows(user, .read, range) : seesHiddenNodes
        if isComplete { return nil }
        return { allows($0) }
    }

    /// Whether the selection is one key, and the caller may not read it.
    var isDenied: Bool { keys.range.end == .single && !allows(keys.range.start) }

    private func allows(_ key: [UInt8]) -> Bool {
        guard keys.space == .v2 else { return access.v3.allows(user, .read, KeyRange(key)) }
        // The v2 API reads the same node with and without a trailing slash.
        let isReadable = [key, key + [UInt8(ascii: "/")]].contains { access.allows(user, .read, $0, recursive: false) }
        return isReadable && (seesHiddenNodes || !isHidden(key))
    }

    /// The v2 API never lists hidden nodes, so their names are revealed only to callers who may also download a backup.
    private var seesHiddenNodes: Bool { access.isEnabled ? access.isRoot(user) : !access.v3.isEnabled }

    /// Whether the path has a hidden segment that the caller did not name.
    private func isHidden(_ key: [UInt8]) -> Bool {
        let rest = key.dropFirst(keys.range.end == .single ? key.count : keys.subtree?.count ?? 0)
        return zip(rest, rest.dropFirst()).contains { $0 == UInt8(ascii: "/") && $1 == UInt8(ascii: "_") }
    }
}
