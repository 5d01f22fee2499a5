import Testing
import V2Store

@Suite("v2 store: TTL")
struct ExpiryTests {
    @Test("A node expires exactly at its expiration time, and other nodes remain")
    func nodeExpiresExactlyAtItsExpirationTime() throws {
        var fixture = TreeFixture()
        try fixture.set("/a", "x", expiration: 5000)
        try fixture.set("/b", "x", expiration: 5001)
        try fixture.set("/c", "x")
        #expect(fixture.tree.expire(at: 4999, watched: fixture.watched) == [])
        #expect(fixture.tree.index == 3)
        let events = fixture.tree.expire(at: 5000, watched: fixture.watched)
        let removed = TreeNode(isDirectory: false, created: 1, modified: 4)
        #expect(
            events == [
                Event(
                    .expire, index: 4, path: "/a", node: removed, previous: .file("x", created: 1, expiration: 5000),
                    time: 5000)
            ])
        #expect(fixture.paths == ["/b", "/c"])
        #expect(fixture.tree.index == 4)
    }

    @Test("Each expiry gets its own index, ordered by expiration and then path")
    func expiryEventsAreOrderedByTimeThenPath() throws {
        var fixture = TreeFixture()
        try fixture.set("/late", expiration: 3000)
        try fixture.set("/b", expiration: 2000)
        try fixture.set("/a", expiration: 2000)
        try fixture.set("/z", expiration: -1)
        let events = fixture.tree.expire(at: 3000, watched: fixture.watched)
        #expect(events.map(\.path) == ["/z", "/a", "/b", "/late"])
        #expect(events.map(\.index) == [5, 6, 7, 8])
        #expect(fixture.tree.index == 8)
        #expect(fixture.paths == [])
    }

    @Test("An expired directory removes its subtree, whose nodes produce no events even if they have expired")
    func expiredDirectoryRemovesSubtreeWithOneEvent() throws {
        var fixture = TreeFixture(watching: "/d/early", "/d/late/x", "/d/none")
        try fixture.mkdir("/d", expiration: 2000)
        try fixture.set("/d/early", expiration: 1500)
        try fixture.set("/d/same", expiration: 2000)
        try fixture.set("/d/late/x", expiration: 9000)
        let events = fixture.tree.expire(at: 2000, watched: fixture.watched)
        #expect(events.map(\.path) == ["/d/early", "/d"])
        #expect(events.map(\.index) == [5, 6])
        #expect(fixture.tree.index == 6)
        #expect(events.last?.node == .directory(created: 1, modified: 6))
        #expect(events.last?.previous == .directory(created: 1, expiration: 2000))
        #expect(events.last?.removedBelow == ["/d/late/x"])
        #expect(fixture.paths == [])
    }

    @Test("Replacing, renewing or deleting a node cancels its old TTL")
    func replacingOrDeletingNodeCancelsOldTTL() throws {
        var fixture = TreeFixture()
        try fixture.set("/set", expiration: 2000)
        try fixture.set("/set")
        try fixture.set("/directory", expiration: 2000)
        try fixture.mkdir("/directory")
        try fixture.set("/update", expiration: 2000)
        try fixture.expectSuccess(.update, "/update") { $0.expiration = 9000 }
        try fixture.set("/tree/a", expiration: 2000)
        try fixture.expectSuccess(.delete, "/tree") { $0.isRecursive = true }
        try fixture.set("/tree/a")
        #expect(fixture.tree.expire(at: 5000, watched: fixture.watched) == [])
    }

    @Test("A get returns an expired node that has not been removed yet")
    func getReturnsExpiredNodeUntilItIsRemoved() throws {
        var fixture = TreeFixture()
        try fixture.set("/a", "x", expiration: 1)
        #expect(fixture.tree.get("/a", recursive: false) == .success(.file(.file("x", created: 1, expiration: 1))))
    }
}

@Suite("v2 store: the index")
struct IndexTests {
    @Test("A write that changes nothing advances the index by one, as does a cluster entry")
    func noOpWriteAndClusterEntryAdvanceIndex() throws {
        var fixture = TreeFixture()
        #expect(fixture.tree.skipIndex() == 1)
        try fixture.set("/a", "x")
        try fixture.expectSuccess(.update, "/a", "x")
        #expect(fixture.tree.index == 3)
        #expect(fixture.tree.skipIndex() == 4)
        #expect(try fixture.set("/a").index == 5)
    }

    @Test("A tree continues from the index it was opened with")
    func treeContinuesFromInitialIndex() throws {
        var fixture = TreeFixture()
        fixture.tree = KeyTree(table: MemoryNodeTable(), index: 41)
        #expect(try fixture.set("/a").node == .file("", created: 42))
    }

    @Test("Changes to children do not affect the indexes of their directory")
    func childChangesKeepDirectoryIndexes() throws {
        var fixture = TreeFixture()
        try fixture.set("/d/a")
        try fixture.set("/d/b")
        try fixture.expectSuccess(.delete, "/d/a")
        #expect(fixture["/d"] == .directory(created: 1))
    }
}
