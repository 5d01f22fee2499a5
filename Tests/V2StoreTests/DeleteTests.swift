import Testing
import V2Store

@Suite("v2 store: delete")
struct DeleteTests {
    @Test("A file is deleted whatever the flags, and its parents remain even if empty")
    func deleteRemovesFileAndKeepsParents() throws {
        var fixture = TreeFixture()
        try fixture.set("/d/f", "x", expiration: 5000)
        let event = try fixture.expectSuccess(.delete, "/d/f")
        let removed = TreeNode(isDirectory: false, created: 1, modified: 2)
        #expect(
            event
                == Event(
                    .delete, index: 2, path: "/d/f", node: removed, previous: .file("x", created: 1, expiration: 5000),
                    time: 1000))
        #expect(fixture.paths == ["/d"])
        try fixture.set("/d/g")
        try fixture.expectSuccess(.delete, "/d/g") {
            $0.isDirectory = true
            $0.isRecursive = true
        }
        #expect(fixture.paths == ["/d"])
    }

    @Test("Deleting a directory requires the dir flag and an empty directory")
    func deletingDirectoryRequiresDirFlagAndNoChildren() throws {
        var fixture = TreeFixture()
        try fixture.set("/d/f")
        fixture.expectError(.notAFile("/d"), .delete, "/d")
        fixture.expectError(.directoryNotEmpty("/d"), .delete, "/d") { $0.isDirectory = true }
        try fixture.expectSuccess(.delete, "/d/f")
        fixture.expectError(.notAFile("/d"), .delete, "/d")
        let event = try fixture.expectSuccess(.delete, "/d") { $0.isDirectory = true }
        #expect(event.node == .directory(created: 1, modified: 3))
        #expect(event.previous == .directory(created: 1))
        #expect(fixture.paths == [])
    }

    @Test("A hidden child makes a directory non-empty")
    func hiddenChildMakesDirectoryNonEmpty() throws {
        var fixture = TreeFixture()
        try fixture.set("/d/_f")
        fixture.expectError(.directoryNotEmpty("/d"), .delete, "/d") { $0.isDirectory = true }
    }

    @Test("A recursive delete implies dir, and removes exactly the subtree in one change")
    func recursiveDeleteRemovesOnlySubtreeInOneChange() throws {
        var fixture = TreeFixture()
        try fixture.set("/d/a/b/c")
        try fixture.set("/d/_h")
        try fixture.set("/d-e")
        try fixture.set("/d0")
        let event = try fixture.expectSuccess(.delete, "/d") { $0.isRecursive = true }
        #expect(event.index == 5)
        #expect(fixture.tree.index == 5)
        #expect(fixture.paths == ["/d-e", "/d0"])
    }

    @Test("The error names the first missing component, or the ancestor that is a file")
    func deleteErrorNamesFirstMissingComponentOrBlockingFile() throws {
        var fixture = TreeFixture()
        try fixture.set("/d/f")
        fixture.expectError(.keyNotFound("/x"), .delete, "/x/y/z")
        fixture.expectError(.keyNotFound("/d/x"), .delete, "/d/x/y/z")
        fixture.expectError(.keyNotFound("/d/x"), .delete, "/d/x")
        fixture.expectError(.notADirectory("/d/f"), .delete, "/d/f/y")
        fixture.expectError(.notADirectory("/d/f"), .delete, "/d/f/y/z")
    }

    @Test("compareAndDelete removes a file whose conditions hold")
    func compareAndDeleteRemovesMatchingFile() throws {
        var fixture = TreeFixture()
        try fixture.set("/a", "x")
        let event = try fixture.expectSuccess(.compareAndDelete, "/a") {
            $0.previousValue = bytes("x")
            $0.previousIndex = 1
        }
        #expect(event.action == .compareAndDelete)
        #expect(event.node == TreeNode(isDirectory: false, created: 1, modified: 2))
        #expect(event.previous == .file("x", created: 1))
        #expect(fixture.paths == [])
    }

    @Test("compareAndDelete rejects a directory, whatever the flags")
    func compareAndDeleteRejectsDirectory() throws {
        var fixture = TreeFixture()
        try fixture.mkdir("/d")
        fixture.expectError(.notAFile("/d"), .compareAndDelete, "/d") {
            $0.previousIndex = 1
            $0.isDirectory = true
            $0.isRecursive = true
        }
        fixture.expectError(.keyNotFound("/x"), .compareAndDelete, "/x") { $0.previousIndex = 1 }
    }
}

@Suite("v2 store: watched paths below a removed directory")
struct RemovedBelowTests {
    @Test("removedBelow lists the watched paths at which a node existed, hidden or not, in byte order")
    func removedBelowListsExistingWatchedPathsInOrder() throws {
        var fixture = TreeFixture(watching: "/d/b", "/d", "/d/_h/x", "/d/never", "/d2", "/d/a", "/")
        try fixture.set("/d/a")
        try fixture.set("/d/b/c")
        try fixture.set("/d/_h/x")
        try fixture.set("/d2")
        let event = try fixture.expectSuccess(.delete, "/d") { $0.isRecursive = true }
        #expect(event.removedBelow == ["/d/_h/x", "/d/a", "/d/b"])
    }

    @Test("removedBelow is empty for a file, even if a path below it is watched")
    func removedBelowIsEmptyForFile() throws {
        var fixture = TreeFixture(watching: "/f/x")
        try fixture.set("/f")
        #expect(try fixture.expectSuccess(.delete, "/f") { $0.isRecursive = true }.removedBelow == [])
    }
}

@Suite("v2 store: the root")
struct RootTests {
    @Test(
        "The root cannot be changed",
        arguments: [Command.Operation.set, .create, .update, .compareAndSwap, .delete], [false, true])
    func rootIsReadOnly(operation: Command.Operation, flags: Bool) {
        var fixture = TreeFixture()
        fixture.expectError(.rootIsReadOnly, operation, "/", "x") {
            $0.isDirectory = flags
            $0.isRecursive = flags
            $0.isRefresh = flags && operation == .set
            $0.previousIndex = 3
        }
    }

    @Test("compareAndDelete of the root fails with notAFile and no cause")
    func compareAndDeleteOfRootFailsWithoutCause() {
        var fixture = TreeFixture()
        fixture.expectError(.notAFile(nil), .compareAndDelete, "/") { $0.previousIndex = 3 }
    }
}
