import Testing
import V2Store

@Suite("v2 store: update")
struct UpdateTests {
    @Test("Update writes the value and TTL and keeps the created index")
    func updateWritesValueAndTTLAndKeepsCreatedIndex() throws {
        var fixture = TreeFixture()
        try fixture.set("/a", "one", expiration: 5000)
        let event = try fixture.expectSuccess(.update, "/a", "two") { $0.expiration = 7000 }
        #expect(event.action == .update)
        #expect(event.previous == .file("one", created: 1, expiration: 5000))
        #expect(event.node == .file("two", created: 1, modified: 2, expiration: 7000))
        #expect(fixture["/a"] == event.node)
    }

    @Test("Update without a value and TTL leaves an empty file that never expires")
    func updateWithoutValueOrTTLClearsBoth() throws {
        var fixture = TreeFixture()
        try fixture.set("/a", "one", expiration: 5000)
        try fixture.expectSuccess(.update, "/a")
        #expect(fixture["/a"] == .file("", created: 1, modified: 2))
    }

    @Test("A file stays a file, whatever the dir flag says")
    func updateIgnoresDirFlagForFile() throws {
        var fixture = TreeFixture()
        try fixture.set("/a", "one")
        try fixture.expectSuccess(.update, "/a", "two") { $0.isDirectory = true }
        #expect(fixture["/a"] == .file("two", created: 1, modified: 2))
    }

    @Test("Updating a directory changes only its TTL: the response shows the new index, and the stored index stays")
    func directoryUpdateChangesOnlyTTL() throws {
        var fixture = TreeFixture()
        try fixture.mkdir("/d")
        let event = try fixture.expectSuccess(.update, "/d") { $0.expiration = 5000 }
        #expect(event.previous == .directory(created: 1))
        #expect(event.node == .directory(created: 1, modified: 2, expiration: 5000))
        #expect(fixture["/d"] == .directory(created: 1, modified: 1, expiration: 5000))
        #expect(fixture.tree.index == 2)
        try fixture.expectSuccess(.update, "/d")
        #expect(fixture["/d"] == .directory(created: 1, modified: 1))
    }

    @Test("Updating a directory with a value is rejected")
    func directoryUpdateRejectsValue() throws {
        var fixture = TreeFixture()
        try fixture.mkdir("/d")
        fixture.expectError(.notAFile("/d"), .update, "/d", "x")
    }

    @Test("Update does not create a missing key")
    func updateDoesNotCreateMissingKey() throws {
        var fixture = TreeFixture()
        fixture.expectError(.keyNotFound("/a"), .update, "/a/b/c", "x")
    }
}

@Suite("v2 store: compare and swap")
struct CompareAndSwapTests {
    @Test("A swap whose conditions hold keeps the created index and clears the TTL")
    func matchingSwapKeepsCreatedIndexAndClearsTTL() throws {
        var fixture = TreeFixture()
        try fixture.set("/a", "one", expiration: 5000)
        let byValue = try fixture.expectSuccess(.compareAndSwap, "/a", "two") { $0.previousValue = bytes("one") }
        #expect(byValue.action == .compareAndSwap)
        #expect(byValue.previous == .file("one", created: 1, expiration: 5000))
        #expect(byValue.node == .file("two", created: 1, modified: 2))
        let byIndex = try fixture.expectSuccess(.compareAndSwap, "/a", "three") {
            $0.previousIndex = 2
            $0.isDirectory = true
        }
        #expect(byIndex.node == .file("three", created: 1, modified: 3))
        try fixture.expectSuccess(.compareAndSwap, "/a", "four") {
            $0.previousIndex = 3
            $0.previousValue = bytes("three")
        }
        #expect(fixture["/a"] == .file("four", created: 1, modified: 4))
    }

    @Test(
        "The error lists exactly the conditions that failed",
        arguments: [Command.Operation.compareAndSwap, .compareAndDelete])
    func errorListsExactlyTheFailedConditions(operation: Command.Operation) throws {
        var fixture = TreeFixture()
        try fixture.set("/a", "two")
        let value = V2StoreError.Mismatch(given: bytes("one"), actual: bytes("two"))
        let index = V2StoreError.Mismatch<UInt64>(given: 7, actual: 1)
        fixture.expectError(.compareFailed(value: value, index: nil), operation, "/a") {
            $0.previousValue = bytes("one")
        }
        fixture.expectError(.compareFailed(value: nil, index: index), operation, "/a") { $0.previousIndex = 7 }
        fixture.expectError(.compareFailed(value: value, index: index), operation, "/a") {
            $0.previousValue = bytes("one")
            $0.previousIndex = 7
        }
        fixture.expectError(.compareFailed(value: nil, index: index), operation, "/a") {
            $0.previousValue = bytes("two")
            $0.previousIndex = 7
        }
        fixture.expectError(.compareFailed(value: value, index: nil), operation, "/a") {
            $0.previousValue = bytes("one")
            $0.previousIndex = 1
        }
    }

    @Test("The index condition is compared with the modified index")
    func previousIndexIsComparedWithModifiedIndex() throws {
        var fixture = TreeFixture()
        try fixture.set("/a", "one")
        try fixture.expectSuccess(.update, "/a", "two")
        fixture.expectError(.compareFailed(value: nil, index: .init(given: 1, actual: 2)), .compareAndSwap, "/a") {
            $0.previousIndex = 1
        }
    }

    @Test("A missing key is reported first, then a directory, then failed conditions")
    func missingKeyAndDirectoryErrorsPrecedeConditions() throws {
        var fixture = TreeFixture()
        try fixture.mkdir("/d")
        fixture.expectError(.keyNotFound("/x"), .compareAndSwap, "/x/y", "v") { $0.previousIndex = 9 }
        fixture.expectError(.notAFile("/d"), .compareAndSwap, "/d", "v") { $0.previousIndex = 9 }
    }
}
