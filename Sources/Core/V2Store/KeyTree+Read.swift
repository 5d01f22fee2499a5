/// The result of a v2 get.
package enum GetResult: Equatable, Sendable {
    case file(TreeNode)
    /// The directory (nil for the root, which has no indexes) and its listing in depth-first order. A directory
    /// precedes its contents, and siblings are ordered by the bytes of their names.
    case directory(TreeNode?, [ListedNode])
}

/// One node of a directory listing.
package struct ListedNode: Equatable, Sendable {
    /// 1 for a direct child of the requested directory.
    package let depth: Int
    package let path: TreePath
    package let node: TreeNode

    package init(depth: Int, path: TreePath, node: TreeNode) {
        self.depth = depth
        self.path = path
        self.node = node
    }
}

extension KeyTree {
    /// Reads a file or lists a directory.
    ///
    /// Expired nodes remain visible until an expire entry removes them. A hidden node and its subtree are omitted from
    /// listings of its ancestors, but the requested path may itself be hidden.
    ///
    /// - Returns: The result, or the error `keyNotFound` (with the first missing component) or `notADirectory`.
    package func get(_ path: TreePath, recursive: Bool) throws(Table.Failure) -> Result<GetResult, V2StoreError> {
        var budget = ListingBudget.unlimited
        // An unlimited budget always produces a result.
        return try get(path, recursive: recursive, within: &budget) ?? .success(.directory(nil, []))
    }

    /// Like `get(_:recursive:)`, but returns nil if the listing exceeds the budget.
    package func get(
        _ path: TreePath, recursive: Bool, within budget: inout ListingBudget
    ) throws(Table.Failure) -> Result<GetResult, V2StoreError>? {
        switch try find(path) {
        case .failure(let error): return .failure(error)
        case .success(let node?) where !node.isDirectory: return .success(.file(node))
        case .success(let node):
            return try list(path, recursive: recursive, within: &budget).map { .success(.directory(node, $0)) }
        }
    }

    /// Returns the node at `path`, or nil for the root, which has none.
    package func find(_ path: TreePath) throws(Table.Failure) -> Result<TreeNode?, V2StoreError> {
        if path.isRoot { return .success(nil) }
        guard let node = try table.node(at: path) else { return .failure(try missingKeyError(path)) }
        return .success(node)
    }

    /// Uses an explicit stack instead of recursion, because untrusted clients control the depth of the tree.
    private func list(
        _ directory: TreePath, recursive: Bool, within budget: inout ListingBudget
    ) throws(Table.Failure) -> [ListedNode]? {
        guard var stack = try visibleChildren(of: directory, depth: 1, within: &budget) else { return nil }
        guard recursive else { return stack }
        stack.reverse()
        var listed: [ListedNode] = []
        while let next = stack.popLast() {
            listed.append(next)
            guard next.node.isDirectory else { continue }
            guard let children = try visibleChildren(of: next.path, depth: next.depth + 1, within: &budget) else {
                return nil
            }
            stack.append(contentsOf: children.reversed())
        }
        return listed
    }

    private func visibleChildren(
        of directory: TreePath, depth: Int, within budget: inout ListingBudget
    ) throws(Table.Failure) -> [ListedNode]? {
        try table.children(of: directory, within: &budget)?.compactMap { child in
            child.path.isHidden ? nil : ListedNode(depth: depth, path: child.path, node: child.node)
        }
    }
}
