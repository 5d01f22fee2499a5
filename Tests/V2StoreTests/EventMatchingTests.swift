import Testing
import V2Store

private func event(
    _ action: Event.Action, _ path: TreePath, isDirectory: Bool = false, isRefresh: Bool = false
) -> Event {
    Event(
        action, index: 9, path: path, node: TreeNode(isDirectory: isDirectory, created: 1, modified: 9),
        previous: nil, time: 0, isRefresh: isRefresh)
}

@Suite("v2 store: matching events in the history")
struct SearchMatchingTests {
    @Test("The history matches the exact key and, for a recursive watch, its descendants by whole segments")
    func historyMatchesExactKeyAndRecursiveDescendants() {
        #expect(event(.set, "/a").matchesSearch(path: "/a", recursive: false))
        #expect(event(.set, "/a/b").matchesSearch(path: "/a", recursive: true))
        #expect(event(.set, "/a/b").matchesSearch(path: "/", recursive: true))
        #expect(!event(.set, "/a/b").matchesSearch(path: "/a", recursive: false))
        #expect(!event(.set, "/ab").matchesSearch(path: "/a", recursive: true))
        #expect(!event(.set, "/a").matchesSearch(path: "/a/b", recursive: true))
    }

    @Test("Hidden keys match a recursive watch on an ancestor")
    func historyMatchesHiddenKeys() {
        #expect(event(.set, "/a/_x/y").matchesSearch(path: "/a", recursive: true))
        #expect(event(.set, "/_x").matchesSearch(path: "/", recursive: true))
    }

    @Test(
        "The removal of a directory matches every path that has its key as a string prefix",
        arguments: [Event.Action.delete, .expire])
    func directoryRemovalMatchesByStringPrefix(action: Event.Action) {
        let removal = event(action, "/d", isDirectory: true)
        #expect(removal.matchesSearch(path: "/d/never/there", recursive: false))
        #expect(removal.matchesSearch(path: "/d2", recursive: false))
        #expect(!removal.matchesSearch(path: "/e", recursive: true))
        #expect(!removal.matchesSearch(path: "/", recursive: false))
    }

    @Test("Removing a file or creating a directory does not match by prefix")
    func fileRemovalAndDirectoryCreationDoNotMatchByPrefix() {
        #expect(!event(.delete, "/d").matchesSearch(path: "/d/x", recursive: false))
        #expect(!event(.expire, "/d").matchesSearch(path: "/d2", recursive: false))
        #expect(!event(.set, "/d", isDirectory: true).matchesSearch(path: "/d2", recursive: false))
    }

    @Test("Refresh and cluster events are skipped")
    func historySkipsRefreshAndClusterEvents() {
        #expect(!event(.update, "/a", isRefresh: true).matchesSearch(path: "/a", recursive: true))
        #expect(!event(.cluster, "/").matchesSearch(path: "/", recursive: true))
    }
}
