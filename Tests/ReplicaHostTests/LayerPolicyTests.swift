import Testing

@testable import ReplicaHost

@Suite("When layers are written")
struct LayerPolicyTests {
    private func dueAt(_ changes: Int, each bytes: Int, isNear: Bool = false) -> Int64? {
        (0...2000).first { LayerPolicy(changes: changes, bytes: changes * bytes).isDue(age: $0, quiet: 0, isLogCheckpointNear: isNear) }
    }

    @Test("A few changes soon, many when they have gathered, and at once when memory asks for it")
    func due() {
        #expect(dueAt(1, each: 300) == 200 && dueAt(5000, each: 300) == 1500)
        #expect(dueAt(50_000, each: 300) == 0 && dueAt(16, each: 1 << 20) == 0)
    }

    @Test("The end of a burst does not wait for more")
    func quiet() {
        #expect(LayerPolicy(changes: 5000, bytes: 1 << 20).isDue(age: 300, quiet: 200, isLogCheckpointNear: false))
    }

    @Test("Before the log is copied, long values follow it closely and are made durable; short ones gather on")
    func followsLog() {
        #expect(dueAt(300, each: 8192) == 200 && dueAt(300, each: 8192, isNear: true) == 0)
        #expect(dueAt(10_000, each: 300, isNear: true) == 1500)
        #expect(LayerPolicy.wantsCheckpoint(bytes: 300 * 8192, isLogCheckpointNear: true))
        #expect(!LayerPolicy.wantsCheckpoint(bytes: 300 * 8192, isLogCheckpointNear: false) && !LayerPolicy.wantsCheckpoint(bytes: 300, isLogCheckpointNear: true))
    }
}
