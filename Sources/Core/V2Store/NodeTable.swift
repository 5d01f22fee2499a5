/// The storage of a `KeyTree`: memory in tests, and write buffers over SQLite in the server and the offline tool.
///
/// The root is not stored. It always exists, is a directory and has no indexes. A table does not enforce any of the
/// tree's rules.
package protocol NodeTable {
    /// The error type of reads and writes; `Never` for the in-memory table.
    associatedtype Failure: Error

    func node(at path: TreePath) throws(Failure) -> TreeNode?
    /// Inserts or replaces a single node.
    ///
    /// - Parameter old: The current result of `node(at:)` for the path.
    mutating func put(_ node: TreeNode, at path: TreePath, over old: TreeNode?) throws(Failure)
    /// Removes a single node that has no children.
    ///
    /// - Parameter old: The current result of `node(at:)` for the path.
    mutating func remove(_ old: TreeNode, at path: TreePath) throws(Failure)
    /// Removes the node and everything below it.
    mutating func removeSubtree(_ path: TreePath) throws(Failure)
    /// Whether the node has any child, including hidden ones.
    func hasChildren(_ path: TreePath) throws(Failure) -> Bool
    /// Returns the direct children, including hidden ones, ordered by the bytes of their names.
    func children(of path: TreePath) throws(Failure) -> [(path: TreePath, node: TreeNode)]
    /// Like `children(of:)`, but returns nil if the children exceed the budget.
    func children(of path: TreePath, within budget: inout ListingBudget) throws(Failure) -> [(
        path: TreePath, node: TreeNode
    )]?
    /// Returns the nodes that expire at or before `time`, ordered by expiration and then path.
    func due(at time: Int64) throws(Failure) -> [(path: TreePath, expiration: Int64)]
}

extension NodeTable {
    package func children(
        of path: TreePath, within budget: inout ListingBudget
    ) throws(Failure) -> [(path: TreePath, node: TreeNode)]? {
        let children = try children(of: path)
        for child in children where !budget.charge(child.path, child.node) { return nil }
        return children
    }
}
