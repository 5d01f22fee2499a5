/// Limits the size of a directory listing, for callers that cannot afford a long scan.
package struct ListingBudget: Sendable {
    private var nodes: Int
    private var bytes: Int

    /// - Parameter bytes: The limit on the total size of keys and values.
    package init(nodes: Int, bytes: Int) {
        self.nodes = nodes
        self.bytes = bytes
    }

    package static let unlimited = ListingBudget(nodes: .max, bytes: .max)

    /// Deducts the node from the budget. Returns false if the budget is exceeded.
    package mutating func charge(_ path: TreePath, _ node: TreeNode) -> Bool {
        nodes -= 1
        bytes -= path.bytes.count + node.value.count
        return nodes >= 0 && bytes >= 0
    }
}
