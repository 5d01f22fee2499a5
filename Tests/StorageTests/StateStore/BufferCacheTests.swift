import Testing

@testable import StateStore

@Suite("The cache of the write buffers")
struct BufferCacheTests {
    private struct Megabytes: CacheGeneration {
        private var keys = Set<Int>()

        init(expected _: Int) {}
        static func bytes(of _: Bool, at _: Int) -> Int { 1 << 20 }
        var count: Int { keys.count }
        func find(_ key: Int) -> Bool? { keys.contains(key) ? true : nil }
        mutating func set(_: consuming Bool, at key: Int) { keys.insert(key) }
    }

    @Test func polledKeysDoNotAccumulateAndUnflushedOnesAreAlwaysFound() {
        var cache = BufferCache<Megabytes>()
        for written in 0..<100 {
            cache.young.set(true, at: written)
            _ = cache.startNextBuffer(expected: 0)
            let found = (0...written).filter { cache.find($0) != nil }
            #expect(found.last == written && found.count == min(written + 1, 17))
        }
    }
}
