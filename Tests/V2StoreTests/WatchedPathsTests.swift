import Testing
import V2Store

@Suite("v2 store: watched paths")
struct WatchedPathsTests {
    @Test("Descendants are found by whole segments and in byte order")
    func descendantsAreFoundByWholeSegmentsInByteOrder() {
        var watched = WatchedPaths()
        for path: TreePath in ["/d/b", "/d", "/d/a/x", "/d-e", "/d0", "/d/a", "/", "/e"] { watched.add(path) }
        #expect(watched.below("/d") == ["/d/a", "/d/a/x", "/d/b"])
        #expect(watched.below("/d/a/x") == [])
        #expect(watched.below("/") == ["/d", "/d-e", "/d/a", "/d/a/x", "/d/b", "/d0", "/e"])
    }

    @Test("A path is watched until its last watcher is removed")
    func pathIsWatchedUntilLastWatcherIsRemoved() {
        var watched = WatchedPaths()
        watched.add("/a")
        watched.add("/a")
        watched.remove("/a")
        watched.remove("/never")
        #expect(watched.below("/") == ["/a"])
        #expect(!watched.isEmpty)
        watched.remove("/a")
        watched.remove("/a")
        #expect(watched.isEmpty)
        #expect(watched.below("/") == [])
    }
}
