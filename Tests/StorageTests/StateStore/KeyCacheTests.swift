import TestSupport
import Testing

@testable import StateStore

@Suite("Key cache and last changes")
struct KeyCacheTests {
    @Test("The cache agrees with a dictionary when hashes collide at the end of the table", arguments: [0, 100])
    func cacheAgreesWithDictionaryUnderCollisions(expected: Int) {
        var generator = SeededGenerator(seed: 1)
        var cache = KeyCache(expected: expected)
        var model: [UInt8: Int64] = [:]
        for change: Int64 in 1...2000 {
            let byte = UInt8(truncatingIfNeeded: generator.next())
            let key = KeyCache.Key(KeyBytes([byte]), hash: .max - UInt32(byte % 7))
            #expect(cache.find(key)?.change == model[byte])
            cache.set(CachedKey(change: change), at: key)
            model[byte] = change
        }
        #expect(cache.count == model.count)
    }

    @Test("LastChanges lists the first and last change of each key, in key order")
    func lastChangesListsFirstAndLastChangeInKeyOrder() {
        let keys = ["b", "", "a long key/2", "b", "a long key", "a long key/2", "b"].map { Array($0.utf8) }
        #expect(
            LastChanges(count: keys.count) { keys[$0] }.indexes.map { [$0.first, $0.last] } == [
                [1, 1], [4, 4], [2, 5], [0, 6],
            ])
        #expect(LastChanges(count: 0) { keys[$0] }.indexes.isEmpty)
    }
}
