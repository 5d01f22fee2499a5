import ReplicaCore
import TestSupport
import Testing
import V2Store

private func event(
    _ action: Event.Action, _ path: TreePath, isRefresh: Bool = false, below: [TreePath] = []
) -> Event {
    var event = Event(
        action, index: 9, path: path, node: TreeNode(isDirectory: true, created: 1, modified: 9), previous: nil,
        time: 0, isRefresh: isRefresh)
    event.removedBelow = below
    return event
}

extension WatchIndex<Int> {
    fileprivate func watcherIDs(_ event: Event) -> [Int] { watchers(of: event).map(\.id) }
}

@Suite("v2 store: watchers of a live event")
struct WatchIndexTests {
    @Test("Watchers are returned in registration order, whatever their paths")
    func watchersAreReturnedInRegistrationOrder() {
        var index = WatchIndex<Int>()
        index.register(1, path: "/", recursive: true)
        index.register(2, path: "/a/b", recursive: false)
        index.register(3, path: "/a", recursive: true)
        index.register(4, path: "/a/b", recursive: true)
        index.register(5, path: "/a", recursive: false)
        index.register(6, path: "/a/b", recursive: false)
        #expect(index.watcherIDs(event(.set, "/a/b")) == [1, 2, 3, 4, 6])
        #expect(index.watcherIDs(event(.set, "/a/_b")) == [])
        #expect(index.watcherIDs(event(.set, "/a/b/c/_d")) == [])
    }

    @Test("Only the removal of the watched key itself is sent twice on a stream")
    func onlyRemovalOfWatchedKeyIsSentTwice() {
        var index = WatchIndex<Int>()
        index.register(1, path: "/d", recursive: false)
        index.register(2, path: "/d", recursive: true)
        index.register(3, path: "/", recursive: true)
        index.register(4, path: "/d/x", recursive: false)
        for action in [Event.Action.delete, .compareAndDelete, .expire] {
            let matched = index.watchers(of: event(action, "/d", below: ["/d/x"]))
            #expect(matched.map(\.id) == [1, 2, 3, 4])
            #expect(matched.map(\.isTwice) == [true, true, false, false])
        }
        #expect(index.watchers(of: event(.set, "/d")).map(\.isTwice) == [false, false, false])
    }

    @Test("Watchers of paths removed with a directory are notified once, recursive or not, hidden or not")
    func watchersBelowRemovedDirectoryAreNotifiedOnce() {
        var index = WatchIndex<Int>()
        index.register(1, path: "/d/_h/x", recursive: false)
        index.register(2, path: "/d/y", recursive: true)
        index.register(3, path: "/d/y/z", recursive: true)
        index.register(4, path: "/d/not-there", recursive: true)
        #expect(index.watcherIDs(event(.delete, "/d", below: ["/d/_h/x", "/d/y", "/d/y/z"])) == [1, 2, 3])
    }

    @Test("Refresh and cluster events reach no watcher")
    func refreshAndClusterEventsReachNoWatcher() {
        var index = WatchIndex<Int>()
        index.register(1, path: "/", recursive: true)
        index.register(2, path: "/a", recursive: false)
        #expect(index.watcherIDs(event(.set, "/a", isRefresh: true)) == [])
        #expect(index.watcherIDs(event(.cluster, "/")) == [])
    }

    @Test("An unregistered watcher gets no more events, and one that registers again moves to the end")
    func unregisterStopsEventsAndReregisterMovesToEnd() {
        var index = WatchIndex<Int>()
        for id in 1...5 { index.register(id, path: "/a", recursive: false) }
        #expect(index.unregister(2) == "/a")
        #expect(index.unregister(2) == nil)
        #expect(index.watcherIDs(event(.set, "/a")) == [1, 3, 4, 5])
        index.register(1, path: "/a", recursive: false)
        #expect(index.watcherIDs(event(.set, "/a")) == [3, 4, 5, 1])
        index.register(3, path: "/b", recursive: true)
        #expect(index.watcherIDs(event(.set, "/a")) == [4, 5, 1])
        #expect(index.count == 4)
        #expect(index.pathCount == 2)
        for id in 1...5 { index.unregister(id) }
        #expect(index.isEmpty)
        #expect(index.pathCount == 0)
        #expect(index.watcherIDs(event(.set, "/a")) == [])
    }

    @Test("The index agrees with the event's matching rule for random watchers and keys", arguments: 1...20)
    func indexAgreesWithEventMatchingRule(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        let names = ["a", "b", "_h", "ab"]
        func path(_ random: inout SeededGenerator, _ depths: ClosedRange<Int>) -> TreePath {
            let depth = Int.random(in: depths, using: &random)
            return TreePath((0..<depth).map { _ in "/" + random.pick(names) }.joined())
        }
        var index = WatchIndex<Int>()
        var watchers: [(id: Int, path: TreePath, recursive: Bool)] = []
        for id in 0..<200 {
            if random.chance(30), !watchers.isEmpty {
                let leaving = watchers.remove(at: Int.random(in: watchers.indices, using: &random))
                #expect(index.unregister(leaving.id) == leaving.path)
            }
            let watcher = (id, path(&random, 0...4), random.chance(50))
            watchers.append(watcher)
            index.register(watcher.0, path: watcher.1, recursive: watcher.2)
            let change = event(.set, path(&random, 1...4))
            let expected = watchers.filter { change.concerns(path: $0.path, recursive: $0.recursive) }.map(\.id)
            #expect(index.watcherIDs(change) == expected)
        }
        #expect(index.count == watchers.count)
    }

    @Test("Thousands of watchers of one key unregister without quadratic cost")
    func manyWatchersOfOneKeyUnregisterEfficiently() {
        var index = WatchIndex<Int>()
        for id in 0..<20_000 { index.register(id, path: "/a", recursive: false) }
        for id in 0..<20_000 where id != 7 { index.unregister(id) }
        #expect(index.watcherIDs(event(.set, "/a")) == [7])
    }
}

/// The rule that `WatchIndex` must agree with.
extension Event {
    /// Whether a live watcher of `path` receives the event.
    ///
    /// Watchers of the paths in `removedBelow` also receive it. That rule depends on the tree's contents, so it is not
    /// checked here.
    fileprivate func concerns(path watched: TreePath, recursive: Bool) -> Bool {
        guard isVisibleToWatchers else { return false }
        if path == watched { return true }
        return recursive && path.isBelow(watched) && !hasHiddenSegment(below: watched)
    }

    private func hasHiddenSegment(below ancestor: TreePath) -> Bool {
        let rest = path.bytes.dropFirst(ancestor.bytes.count)
        return zip(rest, rest.dropFirst()).contains { $0 == UInt8(ascii: "/") && $1 == UInt8(ascii: "_") }
    }
}

@Suite("v2 store: matching events to live watchers")
struct LiveMatchingTests {
    @Test("A watcher of the exact key always matches")
    func watcherOfExactKeyAlwaysMatches() {
        for path: TreePath in ["/a", "/_h", "/a/_x/y"] {
            #expect(event(.set, path).concerns(path: path, recursive: false))
            #expect(event(.set, path).concerns(path: path, recursive: true))
        }
    }

    @Test("A watcher of an ancestor matches only if it is recursive")
    func ancestorWatcherMatchesOnlyIfRecursive() {
        #expect(event(.set, "/a/b/c").concerns(path: "/a", recursive: true))
        #expect(event(.set, "/a/b/c").concerns(path: "/", recursive: true))
        #expect(!event(.set, "/a/b/c").concerns(path: "/a", recursive: false))
        #expect(!event(.set, "/a/b/c").concerns(path: "/", recursive: false))
    }

    @Test("Paths match by whole segments")
    func pathsMatchByWholeSegments() {
        #expect(!event(.set, "/ab").concerns(path: "/a", recursive: true))
        #expect(!event(.set, "/a").concerns(path: "/a/b", recursive: true))
        #expect(!event(.set, "/b").concerns(path: "/a", recursive: true))
    }

    @Test("A hidden segment below the watched key hides the event, but one in the watched key does not")
    func hiddenSegmentBelowWatchedKeyHidesEvent() {
        #expect(!event(.set, "/a/_x").concerns(path: "/a", recursive: true))
        #expect(!event(.set, "/a/_x/y").concerns(path: "/a", recursive: true))
        #expect(!event(.set, "/_x").concerns(path: "/", recursive: true))
        #expect(!event(.set, "/a/b/_x/y").concerns(path: "/", recursive: true))
        #expect(event(.set, "/a/_x/y").concerns(path: "/a/_x", recursive: true))
        #expect(event(.set, "/a/b_/c_d").concerns(path: "/a", recursive: true))
    }

    @Test("A removed directory reaches watchers below it only through removedBelow")
    func removedDirectoryDoesNotMatchDescendantsByName() {
        #expect(!event(.delete, "/d").concerns(path: "/d/x", recursive: true))
        #expect(!event(.expire, "/d").concerns(path: "/d2", recursive: false))
    }

    @Test("Refresh and cluster events match no watcher")
    func refreshAndClusterEventsMatchNoWatcher() {
        #expect(!event(.set, "/a", isRefresh: true).concerns(path: "/a", recursive: true))
        #expect(!event(.cluster, "/a").concerns(path: "/a", recursive: true))
        #expect(!event(.cluster, "/").concerns(path: "/", recursive: true))
    }
}
