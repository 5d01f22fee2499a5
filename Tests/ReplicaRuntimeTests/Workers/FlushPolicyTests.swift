import Testing

@testable import ReplicaRuntime

@Suite("Flush policy")
struct FlushPolicyTests {
    private func dueAt(_ changes: Int, each bytes: Int) -> Int64? {
        (0...2000).first { FlushPolicy(changes: changes, bytes: changes * bytes).isDue(age: $0, idle: 0) }
    }

    @Test("A small buffer is flushed soon, a larger one later, and a full one at once")
    func flushAgeDependsOnBufferSize() {
        #expect(dueAt(1, each: 300) == 200 && dueAt(5000, each: 300) == 1500)
        #expect(dueAt(50_000, each: 300) == 0 && dueAt(16, each: 1 << 20) == 0)
    }

    @Test("A buffer is flushed when writes pause")
    func idleBufferIsFlushed() {
        #expect(FlushPolicy(changes: 5000, bytes: 1 << 20).isDue(age: 300, idle: 200))
    }

    @Test("On a small disk, a buffer is due at the size that the free space allows")
    func bufferIsDueAtTheSizeThatFreeSpaceAllows() {
        #expect(!FlushPolicy(changes: 20, bytes: 2 << 20).isDue(age: 0, idle: 0))
        #expect(FlushPolicy(changes: 20, bytes: 2 << 20, bytesAllowed: 2 << 20).isDue(age: 0, idle: 0))
    }
}
