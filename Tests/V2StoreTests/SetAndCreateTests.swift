import Testing
import V2Store

@Suite("v2 store: set")
struct SetTests {
    @Test("A new file is created at the next index and has no previous node")
    func setCreatesFileAtNextIndex() throws {
        var fixture = TreeFixture()
        let event = try fixture.set("/a", "one", expiration: 5000)
        let node = TreeNode.file("one", created: 1, expiration: 5000)
        #expect(event == Event(.set, index: 1, path: "/a", node: node, previous: nil, time: 1000))
        #expect(fixture["/a"] == node)
        #expect(fixture.tree.index == 1)
    }

    @Test("Missing parents are created in the same change, with its index and without its TTL")
    func setCreatesMissingParentsWithoutTTL() throws {
        var fixture = TreeFixture()
        try fixture.mkdir("/a")
        try fixture.set("/a/b/c/d", "x", expiration: 5000)
        #expect(fixture["/a"] == .directory(created: 1))
        #expect(fixture["/a/b"] == .directory(created: 2))
        #expect(fixture["/a/b/c"] == .directory(created: 2))
        #expect(fixture["/a/b/c/d"] == .file("x", created: 2, expiration: 5000))
        #expect(fixture.tree.index == 2)
    }

    @Test("An existing file is replaced by a new node, with a new created index and no TTL")
    func setReplacesFileAndClearsTTL() throws {
        var fixture = TreeFixture()
        try fixture.set("/a", "one", expiration: 5000)
        let event = try fixture.set("/a", "two")
        #expect(event.previous == .file("one", created: 1, expiration: 5000))
        #expect(event.node == .file("two", created: 2))
        #expect(fixture["/a"] == .file("two", created: 2))
    }

    @Test("A directory replaces a file and ignores the value")
    func setDirectoryReplacesFile() throws {
        var fixture = TreeFixture()
        try fixture.set("/a", "one")
        let event = try fixture.expectSuccess(.set, "/a", "ignored") { $0.isDirectory = true }
        #expect(event.previous == .file("one", created: 1))
        #expect(event.node == .directory(created: 2))
        #expect(fixture["/a"] == .directory(created: 2))
    }

    @Test("A directory is not replaced by a file or a directory", arguments: [false, true])
    func setDoesNotReplaceDirectory(isDirectory: Bool) throws {
        var fixture = TreeFixture()
        try fixture.mkdir("/a")
        fixture.expectError(.notAFile("/a"), .set, "/a", "x") { $0.isDirectory = isDirectory }
    }

    @Test("A set below a file is rejected at any depth, and creates nothing")
    func setBelowFileIsRejected() throws {
        var fixture = TreeFixture()
        try fixture.set("/d/f", "x")
        fixture.expectError(.notADirectory("/d/f"), .set, "/d/f/a")
        fixture.expectError(.notADirectory("/d/f"), .set, "/d/f/a/b/c")
        #expect(fixture.paths == ["/d", "/d/f"])
    }
}

@Suite("v2 store: create and POST")
struct CreateTests {
    @Test("Create makes a file or a directory, with parents")
    func createMakesFileOrDirectoryWithParents() throws {
        var fixture = TreeFixture()
        let file = try fixture.expectSuccess(.create, "/a/b", "x") { $0.expiration = 5000 }
        #expect(
            file
                == Event(
                    .create, index: 1, path: "/a/b", node: .file("x", created: 1, expiration: 5000), previous: nil,
                    time: 1000))
        let directory = try fixture.expectSuccess(.create, "/a/c", "ignored") { $0.isDirectory = true }
        #expect(directory.node == .directory(created: 2))
        #expect(fixture.paths == ["/a", "/a/b", "/a/c"])
    }

    @Test("Create rejects an existing file or directory")
    func createRejectsExistingNode() throws {
        var fixture = TreeFixture()
        try fixture.set("/d/f")
        fixture.expectError(.keyAlreadyExists("/d/f"), .create, "/d/f")
        fixture.expectError(.keyAlreadyExists("/d"), .create, "/d") { $0.isDirectory = true }
    }

    @Test("An ancestor that is a file takes precedence over other errors")
    func createBelowFileIsRejected() throws {
        var fixture = TreeFixture()
        try fixture.set("/f")
        fixture.expectError(.notADirectory("/f"), .create, "/f/a")
        fixture.expectError(.notADirectory("/f"), .createInOrder, "/f")
        fixture.expectError(.notADirectory("/f"), .createInOrder, "/f/a/b")
    }

    @Test("An in-order key is named after the index of the change, in 20 digits")
    func inOrderKeyIsNamedAfterIndex() throws {
        var fixture = TreeFixture()
        try fixture.set("/other")
        let first = try fixture.expectSuccess(.createInOrder, "/queue", "x")
        #expect(first.path == "/queue/00000000000000000002")
        #expect(first.action == .create)
        #expect(first.previous == nil)
        #expect(fixture["/queue"] == .directory(created: 2))
        let second = try fixture.expectSuccess(.createInOrder, "/queue") { $0.isDirectory = true }
        #expect(second.path == "/queue/00000000000000000003")
        #expect(second.node == .directory(created: 3))
    }

    @Test("An in-order key can be created in the root")
    func inOrderKeyCanBeCreatedInRoot() throws {
        var fixture = TreeFixture()
        #expect(try fixture.expectSuccess(.createInOrder, "/").path == "/00000000000000000001")
    }

    @Test("An in-order name collision lasts until another change advances the index")
    func inOrderKeyCollisionLastsUntilIndexAdvances() throws {
        var fixture = TreeFixture()
        try fixture.set("/q/00000000000000000002", "mine")
        fixture.expectError(.keyAlreadyExists("/q/00000000000000000002"), .createInOrder, "/q")
        fixture.expectError(.keyAlreadyExists("/q/00000000000000000002"), .createInOrder, "/q")
        try fixture.set("/other")
        #expect(try fixture.expectSuccess(.createInOrder, "/q").path == "/q/00000000000000000003")
    }

    @Test("An in-order name has 20 digits even at the maximum index")
    func inOrderKeyHasTwentyDigitsAtMaximumIndex() throws {
        var fixture = TreeFixture()
        fixture.tree = KeyTree(table: MemoryNodeTable(), index: UInt64.max - 1)
        #expect(try fixture.expectSuccess(.createInOrder, "/q").path == "/q/18446744073709551615")
    }
}
