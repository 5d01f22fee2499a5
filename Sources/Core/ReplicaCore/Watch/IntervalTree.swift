import MVCC

/// An index of key ranges: an AVL tree by start key, in which each node knows the highest end below it (Cormen et al.,
/// *Introduction to Algorithms*, "Interval trees").
final class IntervalTree<Value> {
    /// The place of an entry in the order. The number distinguishes entries that have the same start.
    struct Position {
        let start: [UInt8]
        let number: UInt64

        fileprivate func precedes(_ other: Position) -> Bool {
            let order = start.compareBytes(to: other.start)
            return order == 0 ? number < other.number : order < 0
        }
    }

    private final class Node {
        let position: Position
        /// Ends are exclusive, and nil if there is none.
        let end: [UInt8]?
        let value: Value
        var maxEnd: [UInt8]?
        var left: Node?
        var right: Node?
        var height = 1

        init(_ position: Position, end: [UInt8]?, _ value: Value) {
            self.position = position
            self.end = end
            self.value = value
            maxEnd = end
        }

        private var balance: Int { (right?.height ?? 0) - (left?.height ?? 0) }

        /// Restores the invariants after a child has changed, and returns the new root of this subtree.
        func rebalanced() -> Node {
            if balance > 1, let right {
                return rotatedLeft(right.balance < 0 ? right.rotatedRight(right.left!) : right)
            }
            if balance < -1, let left { return rotatedRight(left.balance > 0 ? left.rotatedLeft(left.right!) : left) }
            return updated()
        }

        private func rotatedLeft(_ child: Node) -> Node {
            right = child.left
            child.left = updated()
            return child.updated()
        }

        private func rotatedRight(_ child: Node) -> Node {
            left = child.right
            child.right = updated()
            return child.updated()
        }

        private func updated() -> Node {
            height = 1 + max(left?.height ?? 0, right?.height ?? 0)
            maxEnd = end
            if let right, let highest = maxEnd, isBefore(highest, right.maxEnd) { maxEnd = right.maxEnd }
            if let left, let highest = maxEnd, isBefore(highest, left.maxEnd) { maxEnd = left.maxEnd }
            return self
        }
    }

    private var root: Node?

    var height: Int { root?.height ?? 0 }

    func insert(_ value: Value, at position: Position, end: [UInt8]?) {
        func insert(into node: Node?) -> Node {
            guard let node else { return Node(position, end: end, value) }
            if position.precedes(node.position) {
                node.left = insert(into: node.left)
            } else {
                node.right = insert(into: node.right)
            }
            return node.rebalanced()
        }
        root = insert(into: root)
    }

    func remove(at position: Position) { root = remove(position, from: root) }

    private func remove(_ position: Position, from node: Node?) -> Node? {
        guard let node else { return nil }
        if position.number == node.position.number {
            guard var successor = node.right else { return node.left }
            while let left = successor.left { successor = left }
            successor.right = remove(successor.position, from: node.right)
            successor.left = node.left
            return successor.rebalanced()
        }
        if position.precedes(node.position) {
            node.left = remove(position, from: node.left)
        } else {
            node.right = remove(position, from: node.right)
        }
        return node.rebalanced()
    }

    /// The first `limit` entries after `position` that have a key in common with `range`, in order.
    func values(overlapping range: KeyRange, after position: Position?, limit: Int) -> [Value] {
        var found: [Value] = []
        func search(_ node: Node?) {
            guard let node, isBefore(range.start, node.maxEnd) else { return }
            guard position?.precedes(node.position) ?? true else { return search(node.right) }
            search(node.left)
            let start = node.position.start
            guard found.count < limit, start.compareBytes(to: range.start) <= 0 || range.contains(start) else { return }
            if isBefore(range.start, node.end) { found.append(node.value) }
            search(node.right)
        }
        search(root)
        return found
    }
}

private func isBefore(_ key: [UInt8], _ end: [UInt8]?) -> Bool { end.map { key.compareBytes(to: $0) < 0 } ?? true }
