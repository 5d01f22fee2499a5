import Testing

@testable import ReplicaHost

@Suite("When layers are written")
struct LayerPolicyTests {
    private func dueAt(_ changes: Int, each bytes: Int) -> Int64? {
        (0...2000).first { LayerPolicy(changes: changes, bytes: changes * bytes).isDue(age: $0, quiet: 0) }
    }

    @Test("A few changes soon, many when they have gathered, and at once when memory asks for it")
    func due() {
        #expect(dueAt(1, each: 300) == 200 && dueAt(5000, each: 300) == 1500)
        #expect(dueAt(50_000, each: 300) == 0 && dueAt(16, each: 1 << 20) == 0)
    }

    @Test("The end of a burst does not wait for more")
    func quiet() {
        #expect(LayerPolicy(changes: 5000, bytes: 1 << 20).isDue(age: 300, quiet: 200))
    }

    @Test("On a small disk a layer is due at the size that the free space allows")
    func layerIsDueAtTheSizeThatFreeSpaceAllows() {
        #expect(!LayerPolicy(changes: 20, bytes: 2 << 20).isDue(age: 0, quiet: 0))
        #expect(LayerPolicy(changes: 20, bytes: 2 << 20, bytesAllowed: 2 << 20).isDue(age: 0, quiet: 0))
    }
}
