import Testing
import V2Store

@Suite("Limits on key length and depth")
struct PathLimitsTests {
    private func deep(_ segments: Int) -> TreePath { TreePath(String(repeating: "/a", count: segments)) }
    private func long(_ bytes: Int) -> TreePath { TreePath("/" + String(repeating: "a", count: bytes - 1)) }

    @Test("Paths are accepted up to the limits and no further")
    func pathsAreAcceptedUpToLimits() {
        #expect(TreePath.root.isWithinLimits)
        #expect(deep(TreePath.maxSegments).isWithinLimits)
        #expect(!deep(TreePath.maxSegments + 1).isWithinLimits)
        #expect(long(TreePath.maxBytes).isWithinLimits)
        #expect(!long(TreePath.maxBytes + 1).isWithinLimits)
    }

    @Test("Apply ignores the limits, because the result of a logged entry must not depend on them")
    func applyIgnoresLimits() {
        var tree = KeyTree(table: MemoryNodeTable(), index: 3)
        guard case .success = tree.apply(Command(.set, deep(TreePath.maxSegments + 50)), at: 0, watched: WatchedPaths())
        else {
            return #expect(Bool(false))
        }
        guard case .success = tree.get(deep(TreePath.maxSegments + 50), recursive: false) else {
            return #expect(Bool(false))
        }
    }

    @Test("The limits for createInOrder include the generated name")
    func createInOrderCountsGeneratedName() {
        #expect(Command(.createInOrder, deep(TreePath.maxSegments - 1)).isWithinLimits)
        #expect(!Command(.createInOrder, deep(TreePath.maxSegments)).isWithinLimits)
        #expect(Command(.createInOrder, long(TreePath.maxBytes - 21)).isWithinLimits)
        #expect(!Command(.createInOrder, long(TreePath.maxBytes - 20)).isWithinLimits)
        #expect(Command(.set, deep(TreePath.maxSegments)).isWithinLimits)
        var tree = KeyTree(table: MemoryNodeTable(), index: 3)
        guard case .success(let event) = tree.apply(Command(.createInOrder, .root), at: 0, watched: WatchedPaths())
        else {
            return #expect(Bool(false))
        }
        #expect(event.path.bytes.count == 21)
    }
}
