import Testing
import V2Store

@Suite("v2 store: refresh")
struct RefreshTests {
    @Test("A refresh with set keeps the value, renews the created index, and marks the event")
    func refreshWithSetKeepsValueAndRenewsCreatedIndex() throws {
        var fixture = TreeFixture()
        try fixture.set("/a", "one", expiration: 5000)
        let event = try fixture.expectSuccess(.set, "/a") {
            $0.isRefresh = true
            $0.expiration = 9000
        }
        #expect(event.action == .set)
        #expect(event.isRefresh)
        #expect(event.previous == .file("one", created: 1, expiration: 5000))
        #expect(event.node == .file("one", created: 2, expiration: 9000))
        #expect(fixture["/a"] == event.node)
        #expect(fixture.tree.index == 2)
    }

    @Test("A refresh with set creates nothing and rejects a directory")
    func refreshWithSetRejectsMissingKeyAndDirectory() throws {
        var fixture = TreeFixture()
        try fixture.set("/d/f")
        fixture.expectError(.keyNotFound("/x"), .set, "/x/y") { $0.isRefresh = true }
        fixture.expectError(.keyNotFound("/d/x"), .set, "/d/x") { $0.isRefresh = true }
        fixture.expectError(.notADirectory("/d/f"), .set, "/d/f/x") { $0.isRefresh = true }
        fixture.expectError(.notAFile("/d"), .set, "/d") { $0.isRefresh = true }
    }

    @Test("A refresh with update keeps the value and the created index")
    func refreshWithUpdateKeepsValueAndCreatedIndex() throws {
        var fixture = TreeFixture()
        try fixture.set("/a", "one")
        let event = try fixture.expectSuccess(.update, "/a") {
            $0.isRefresh = true
            $0.expiration = 9000
        }
        #expect(event.isRefresh)
        #expect(event.node == .file("one", created: 1, modified: 2, expiration: 9000))
        #expect(fixture["/a"] == event.node)
    }

    @Test("A refresh with update works on a directory")
    func refreshWithUpdateWorksOnDirectory() throws {
        var fixture = TreeFixture()
        try fixture.mkdir("/d")
        let event = try fixture.expectSuccess(.update, "/d") {
            $0.isRefresh = true
            $0.expiration = 9000
        }
        #expect(event.isRefresh)
        #expect(event.node == .directory(created: 1, modified: 2, expiration: 9000))
        #expect(fixture["/d"] == .directory(created: 1, modified: 1, expiration: 9000))
    }

    @Test("A refresh with compareAndSwap keeps the value and checks the conditions")
    func refreshWithCompareAndSwapKeepsValueAndChecksConditions() throws {
        var fixture = TreeFixture()
        try fixture.set("/a", "one")
        fixture.expectError(.compareFailed(value: nil, index: .init(given: 2, actual: 1)), .compareAndSwap, "/a") {
            $0.isRefresh = true
            $0.previousIndex = 2
        }
        let event = try fixture.expectSuccess(.compareAndSwap, "/a") {
            $0.isRefresh = true
            $0.previousIndex = 1
            $0.expiration = 9000
        }
        #expect(event.isRefresh)
        #expect(fixture["/a"] == .file("one", created: 1, modified: 2, expiration: 9000))
    }
}
