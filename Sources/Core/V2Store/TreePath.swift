import MVCC

/// The normalized path of a node in the key tree, such as `/a/b`. The root has no bytes.
///
/// Keys are bytes, not strings: as in etcd, a key that is not valid UTF-8 is kept unchanged. A path has no empty, `.`
/// or `..` segments. The handler that accepts a path must normalize it first.
package struct TreePath: Hashable, Sendable {
    /// Empty for the root. Otherwise each segment is preceded by a slash, and there is no trailing slash.
    package let bytes: [UInt8]

    package static let root = TreePath(clean: [])

    /// Wraps bytes that are already normalized: empty, or with a leading slash and no trailing one.
    package init(clean bytes: [UInt8]) { self.bytes = bytes }

    /// Drops trailing slashes, so that `/a/` is `/a` and `/` is the root.
    ///
    /// Deliberately not generic: copying a path with unspecialized generic code costs as much as looking up its node.
    package init(trimming bytes: ArraySlice<UInt8>) {
        let end = bytes.lastIndex { $0 != UInt8(ascii: "/") }.map { $0 + 1 } ?? bytes.startIndex
        self.bytes = Array(bytes[..<end])
    }

    package init(_ text: String) { self.init(trimming: Array(text.utf8)[...]) }

    package var isRoot: Bool { bytes.isEmpty }

    /// Nil for the root.
    package var parent: TreePath? {
        guard let slash = bytes.lastIndex(of: UInt8(ascii: "/")) else { return nil }
        return TreePath(clean: Array(bytes[..<slash]))
    }

    /// The last segment, without its slash; empty for the root.
    package var name: ArraySlice<UInt8> {
        guard let slash = bytes.lastIndex(of: UInt8(ascii: "/")) else { return [] }
        return bytes[(slash + 1)...]
    }

    package func child(_ name: some Collection<UInt8>) -> TreePath {
        var child = [UInt8]()
        child.reserveCapacity(bytes.count + 1 + name.count)
        child.append(contentsOf: bytes)
        child.append(UInt8(ascii: "/"))
        child.append(contentsOf: name)
        return TreePath(clean: child)
    }

    /// As in etcd, a name that starts with an underscore is omitted from listings.
    package var isHidden: Bool { name.first == UInt8(ascii: "_") }

    /// True when this path lies strictly below `ancestor`, by whole segments.
    package func isBelow(_ ancestor: TreePath) -> Bool {
        bytes.count > ancestor.bytes.count && bytes[ancestor.bytes.count] == UInt8(ascii: "/")
            && bytes.starts(with: ancestor.bytes)
    }

    /// The ancestors from the first segment down to the parent, excluding the root and the path itself.
    package var ancestors: [TreePath] {
        bytes.indices.dropFirst().compactMap { position in
            bytes[position] == UInt8(ascii: "/") ? TreePath(clean: Array(bytes[..<position])) : nil
        }
    }

    /// The path as etcd shows it in messages, with `/` for the root. Invalid UTF-8 becomes U+FFFD.
    package var text: String { isRoot ? "/" : String(decoding: bytes, as: UTF8.self) }
}

extension TreePath {
    /// Hashes the bytes as one buffer. `Array` hashes and compares element by element, which is slow for a lookup made
    /// on every change.
    package func hash(into hasher: inout Hasher) { bytes.withUnsafeBytes { hasher.combine(bytes: $0) } }

    package static func == (left: TreePath, right: TreePath) -> Bool {
        left.bytes.count == right.bytes.count && left.order(against: right) == 0
    }

    /// Compares by bytes like `memcmp`: negative if this path sorts first, zero if the paths are equal.
    package func order(against other: TreePath) -> Int { bytes.compareBytes(to: other.bytes) }
}

extension TreePath: Comparable {
    /// Orders by bytes, as etcd's `sorted` parameter does.
    package static func < (left: TreePath, right: TreePath) -> Bool {
        left.order(against: right) < 0
    }
}
