import TestSupport
import Testing
import V2Store

@Suite("v2 store: listings and hidden keys")
struct ReadTests {
    @Test("A file is read as it is stored")
    func getReturnsStoredFile() throws {
        var fixture = TreeFixture()
        try fixture.set("/a", "x")
        #expect(fixture.tree.get("/a", recursive: true) == .success(.file(.file("x", created: 1))))
    }

    @Test("The root always exists and has no indexes")
    func rootAlwaysExistsWithoutIndexes() {
        let fixture = TreeFixture()
        #expect(fixture.tree.get("/", recursive: false) == .success(.directory(nil, [])))
        #expect(fixture.tree.get("/", recursive: true) == .success(.directory(nil, [])))
    }

    @Test("A listing has the direct children, ordered by the bytes of their names")
    func listingOrdersDirectChildrenByName() throws {
        var fixture = TreeFixture()
        for name in ["b", "a/x", "a-b", "Z", "é", "a0"] { try fixture.set(TreePath("/d/" + name)) }
        #expect(try fixture.listing("/d") == ["1 /d/Z", "1 /d/a", "1 /d/a-b", "1 /d/a0", "1 /d/b", "1 /d/é"])
        guard case .success(.directory(let node, let children)) = fixture.tree.get("/d", recursive: false) else {
            Issue.record("not a directory")
            return
        }
        #expect(node == .directory(created: 1))
        #expect(children[1] == ListedNode(depth: 1, path: "/d/a", node: .directory(created: 2)))
    }

    @Test("A recursive listing has the whole tree, with each directory before its contents")
    func recursiveListingIsDepthFirst() throws {
        var fixture = TreeFixture()
        try fixture.set("/a/b/c")
        try fixture.set("/a/b-c")
        try fixture.set("/a/b/a")
        try fixture.mkdir("/e")
        #expect(
            try fixture.listing("/", recursive: true) == [
                "1 /a", "2 /a/b", "3 /a/b/a", "3 /a/b/c", "2 /a/b-c", "1 /e",
            ])
    }

    @Test("A hidden child is omitted with its subtree, and an underscore elsewhere has no effect")
    func listingOmitsHiddenSubtrees() throws {
        var fixture = TreeFixture()
        for path: TreePath in ["/_top", "/d/_h/x", "/d/_f", "/d/a_", "/d/a_b", "/d/s/_x/y", "/d/s/z"] {
            try fixture.set(path)
        }
        #expect(try fixture.listing("/", recursive: true) == ["1 /d", "2 /d/a_", "2 /d/a_b", "2 /d/s", "3 /d/s/z"])
        #expect(try fixture.listing("/d") == ["1 /d/a_", "1 /d/a_b", "1 /d/s"])
    }

    @Test("A hidden directory requested by name lists its visible children")
    func hiddenDirectoryCanBeListedByName() throws {
        var fixture = TreeFixture()
        try fixture.set("/_h/a/b")
        try fixture.set("/_h/_no")
        #expect(try fixture.listing("/_h", recursive: true) == ["1 /_h/a", "2 /_h/a/b"])
    }

    @Test("The error names the first missing component, unless an ancestor is a file")
    func getErrorNamesFirstMissingComponentOrBlockingFile() throws {
        var fixture = TreeFixture()
        try fixture.set("/d/f", "x")
        #expect(fixture.tree.get("/x/y/z", recursive: false) == .failure(.keyNotFound("/x")))
        #expect(fixture.tree.get("/d/x/y/z", recursive: false) == .failure(.keyNotFound("/d/x")))
        #expect(fixture.tree.get("/d/x/y", recursive: false) == .failure(.keyNotFound("/d/x")))
        #expect(fixture.tree.get("/d/x", recursive: false) == .failure(.keyNotFound("/d/x")))
        #expect(fixture.tree.get("/d/f/y", recursive: false) == .failure(.notADirectory("/d/f")))
        #expect(fixture.tree.get("/d/f/y/z/w", recursive: false) == .failure(.notADirectory("/d/f")))
    }

    @Test("A very deep tree can be listed and removed")
    func veryDeepTreeCanBeListedAndRemoved() throws {
        var fixture = TreeFixture()
        let depth = Soak.count(500, soak: 1500)
        let path = TreePath(String(repeating: "/a", count: depth))
        try fixture.set(path, "x")
        #expect(try fixture.listing("/", recursive: true).count == depth)
        try fixture.expectSuccess(.delete, "/a") { $0.isRecursive = true }
        #expect(fixture.paths == [])
    }
}
