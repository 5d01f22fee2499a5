import Testing
import V2Store

@Suite("In-memory node table")
struct MemoryNodeTableTests {
    @Test("removeSubtree removes the node and its descendants, by whole segments")
    func removeSubtreeRemovesNodeAndDescendants() {
        var table = makeTable("/d", "/d/a", "/d/a/b", "/d-e", "/d0", "/e")
        table.removeSubtree("/d")
        #expect(table.all.map(\.path) == ["/d-e", "/d0", "/e"])
        table.removeSubtree("/not-there")
        #expect(table.count == 3)
    }

    @Test("Only direct children are returned, ordered by name")
    func childrenAreDirectAndOrderedByName() {
        let table = makeTable("/d", "/d/b", "/d/a", "/d/a/b", "/d/a-b", "/d-e", "/d/_h")
        #expect(table.children(of: "/d").map(\.path) == ["/d/_h", "/d/a", "/d/a-b", "/d/b"])
        #expect(table.children(of: "/").map(\.path) == ["/d", "/d-e"])
        #expect(table.hasChildren("/d"))
        #expect(table.hasChildren("/"))
        #expect(!table.hasChildren("/d/b"))
        #expect(!MemoryNodeTable().hasChildren("/"))
    }

    @Test("put replaces a node, and remove deletes only that node")
    func putReplacesAndRemoveDeletesOneNode() {
        var table = makeTable("/a", "/b")
        table.put(.file("new", created: 9), at: "/a")
        #expect(table.node(at: "/a") == .file("new", created: 9))
        table.remove("/a")
        table.remove("/a")
        #expect(table.all.map(\.path) == ["/b"])
    }

    @Test("due returns the nodes that expire at or before the time, ordered by expiration and then path")
    func dueNodesAreOrderedByExpirationThenPath() {
        var table = makeTable("/never")
        table.put(.file("", created: 1, expiration: 7), at: "/b")
        table.put(.file("", created: 1, expiration: 7), at: "/a")
        table.put(.file("", created: 1, expiration: 3), at: "/z")
        table.put(.file("", created: 1, expiration: 8), at: "/later")
        let due = table.due(at: 7)
        #expect(due.map(\.path) == ["/z", "/a", "/b"])
        #expect(due.map(\.expiration) == [3, 7, 7])
    }

    private func makeTable(_ paths: TreePath...) -> MemoryNodeTable {
        var table = MemoryNodeTable()
        for path in paths { table.put(.file("", created: 1), at: path) }
        return table
    }
}
