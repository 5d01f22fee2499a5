import Algorithms

/// A user name, role name or key pattern. Like keys, these are bytes and sort lexicographically, as in etcd.
package typealias AuthName = [UInt8]

/// The names of the built-in users and roles.
package enum BuiltIn {
    /// The user that must exist before authentication can be enabled, and the role that allows everything.
    package static let root = AuthName("root".utf8)
    /// The v2 role of requests without credentials.
    package static let guest = AuthName("guest".utf8)
}

extension Array where Element == AuthName {
    /// Returns the names sorted lexicographically and without duplicates.
    func sortedUnique() -> [AuthName] { Set(self).sorted { $0.lexicographicallyPrecedes($1) } }
}

extension Array {
    /// Binary search in an array sorted by `key`. Returns the index of the element named `name`, if any, and its
    /// insertion index.
    func binarySearch(for name: AuthName, by key: (Element) -> AuthName) -> (found: Int?, next: Int) {
        let next = partitioningIndex { !key($0).lexicographicallyPrecedes(name) }
        return (next < count && key(self[next]) == name ? next : nil, next)
    }
}
