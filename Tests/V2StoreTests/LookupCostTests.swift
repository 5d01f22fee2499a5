import Testing
import V2Store

@Suite("v2 store: table accesses per operation")
struct LookupCostTests {
    @Test("Setting an existing file costs one lookup and one write")
    func settingExistingFileCostsOneLookup() throws {
        var tree = try populatedTree()
        #expect(cost(&tree, Command(.set, "/a/b/c/d")) == Cost(lookups: 1, puts: 1))
    }

    @Test("A new file costs one more lookup, for its parent")
    func newFileCostsOneMoreLookupForParent() throws {
        var tree = try populatedTree()
        #expect(cost(&tree, Command(.set, "/a/b/c/new")) == Cost(lookups: 2, puts: 1))
        #expect(cost(&tree, Command(.createInOrder, "/a/b/c")) == Cost(lookups: 2, puts: 1))
        #expect(cost(&tree, Command(.set, "/new")) == Cost(lookups: 1, puts: 1))
    }

    @Test("The lookup of a very deep missing path stops at its first component")
    func missingDeepPathStopsAtFirstComponent() throws {
        var tree = try populatedTree()
        let path = TreePath(String(repeating: "/x", count: 1000))
        #expect(cost(&tree, Command(.delete, path)) == Cost(lookups: 3, puts: 0))
    }

    @Test("A file is read with one lookup")
    func readingFileCostsOneLookup() throws {
        let tree = try populatedTree()
        tree.table.counter.cost = Cost()
        _ = tree.get("/a/b/c/d", recursive: false)
        #expect(tree.table.counter.cost == Cost(lookups: 1, puts: 0))
    }

    private func populatedTree() throws -> KeyTree<CountingTable> {
        var tree = KeyTree(table: CountingTable(), index: 0)
        _ = try tree.apply(Command(.set, "/a/b/c/d"), at: 0, watched: WatchedPaths()).get()
        return tree
    }

    private func cost(_ tree: inout KeyTree<CountingTable>, _ command: Command) -> Cost {
        tree.table.counter.cost = Cost()
        _ = tree.apply(command, at: 0, watched: WatchedPaths())
        return tree.table.counter.cost
    }
}

private struct Cost: Equatable {
    var lookups = 0
    var puts = 0
}

private final class Counter {
    var cost = Cost()
}

private struct CountingTable: NodeTable {
    private var table = MemoryNodeTable()
    let counter = Counter()

    func node(at path: TreePath) -> TreeNode? {
        counter.cost.lookups += 1
        return table.node(at: path)
    }

    mutating func put(_ node: TreeNode, at path: TreePath, over _: TreeNode?) {
        counter.cost.puts += 1
        table.put(node, at: path)
    }

    mutating func remove(_: TreeNode, at path: TreePath) { table.remove(path) }
    mutating func removeSubtree(_ path: TreePath) { table.removeSubtree(path) }
    func hasChildren(_ path: TreePath) -> Bool { table.hasChildren(path) }
    func children(of path: TreePath) -> [(path: TreePath, node: TreeNode)] { table.children(of: path) }
    func due(at time: Int64) -> [(path: TreePath, expiration: Int64)] { table.due(at: time) }
}
