/// The key patterns that a v2 role may read and write.
///
/// A pattern that ends in `*` matches all keys with that prefix; any other pattern matches exactly one key. A list that
/// was never set is nil, and one that was emptied is empty. Clients see the difference, as in etcd.
package struct Permissions: Equatable, Sendable {
    package var read: [AuthName]?
    package var write: [AuthName]?

    package init(read: [AuthName]? = nil, write: [AuthName]? = nil) {
        self.read = read
        self.write = write
    }

    package static let everything = Permissions(read: [AuthName("/*".utf8)], write: [AuthName("/*".utf8)])

    package var isEmpty: Bool { (read ?? []).isEmpty && (write ?? []).isEmpty }

    /// - Parameters:
    ///   - key: The key as the client sent it, including any trailing slash.
    ///   - recursive: Whether the request also affects everything below the key. Then only prefix patterns match.
    func allows(_ permission: PermissionType, _ key: AuthName, recursive: Bool) -> Bool {
        let patterns = permission == .read ? read : write
        return (patterns ?? []).contains { pattern in
            guard pattern.last == UInt8(ascii: "*") else { return !recursive && pattern == key }
            return key.starts(with: pattern.dropLast())
        }
    }

    /// - Throws: If a pattern is already granted. This is how etcd reports two concurrent grants.
    func granting(_ added: Permissions) throws(V2AuthError) -> Permissions {
        Permissions(
            read: try Permissions.adding(added.read, to: read, isRead: true),
            write: try Permissions.adding(added.write, to: write, isRead: false))
    }

    /// Patterns that are not granted are ignored.
    func revoking(_ revoked: Permissions) -> Permissions {
        func remaining(_ patterns: [AuthName]?, _ removed: [AuthName]?) -> [AuthName] {
            (patterns ?? []).filter { !(removed ?? []).contains($0) }.sortedUnique()
        }
        return Permissions(read: remaining(read, revoked.read), write: remaining(write, revoked.write))
    }

    private static func adding(
        _ added: [AuthName]?, to patterns: [AuthName]?, isRead: Bool
    ) throws(V2AuthError) -> [AuthName] {
        var merged = patterns ?? []
        for pattern in added ?? [] {
            if merged.contains(pattern) { throw .permissionExists(pattern, isRead: isRead) }
            merged.append(pattern)
        }
        return merged.sortedUnique()
    }
}

/// The kind of access to a key, in both APIs.
package enum PermissionType: Sendable {
    case read
    case write
}
