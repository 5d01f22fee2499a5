/// The state of the ancestors of a path at which no node exists.
enum AncestorLookup: Equatable {
    /// The parent is a directory.
    case parentExists
    /// The first missing ancestor.
    case missing(at: TreePath)
    /// An ancestor that is a file.
    case blocked(by: TreePath)
}

extension KeyTree {
    /// Looks up the parent first, which settles nearly all cases with one lookup. Otherwise it walks down from the root
    /// and stops at the first missing ancestor, so a very deep path in an empty tree costs two lookups.
    ///
    /// - Precondition: `path` is not the root and has no node.
    func lookUpAncestors(of path: TreePath) throws(Table.Failure) -> AncestorLookup {
        guard let parent = path.parent, !parent.isRoot else { return .parentExists }
        if let node = try table.node(at: parent) { return node.isDirectory ? .parentExists : .blocked(by: parent) }
        for ancestor in parent.lazyAncestors {
            guard let node = try table.node(at: ancestor) else { return .missing(at: ancestor) }
            if !node.isDirectory { return .blocked(by: ancestor) }
        }
        return .missing(at: parent)
    }

    /// As in etcd, a file among the ancestors takes precedence over a missing key, and the first missing component is
    /// reported.
    func missingKeyError(_ path: TreePath) throws(Table.Failure) -> V2StoreError {
        switch try lookUpAncestors(of: path) {
        case .parentExists: .keyNotFound(path)
        case .missing(let first): .keyNotFound(first)
        case .blocked(let file): .notADirectory(file)
        }
    }
}

extension TreePath {
    /// A lazy form of `ancestors`. Building all of them at once is quadratic in the length of a client-supplied path.
    var lazyAncestors: some Sequence<TreePath> {
        bytes.indices.dropFirst().lazy.filter { bytes[$0] == UInt8(ascii: "/") }.map {
            TreePath(clean: Array(bytes[..<$0]))
        }
    }
}
