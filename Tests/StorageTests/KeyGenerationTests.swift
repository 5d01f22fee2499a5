import TestSupport
import Testing

@testable import Storage

@Suite("What memory knows of changes")
struct KeyGenerationTests {
    @Test("A generation against a dictionary, with hashes that meet at the end of the table", arguments: [0, 100])
    func generation(expected: Int) {
        var generator = SeededGenerator(seed: 1)
        var generation = KeyGeneration(expected: expected)
        var model: [UInt8: Int64] = [:]
        for change: Int64 in 1...2000 {
            let byte = UInt8(truncatingIfNeeded: generator.next())
            let key = KeyGeneration.Key(KeyBytes([byte]), hash: .max - UInt32(byte % 7))
            #expect(generation.find(key)?.change == model[byte])
            generation.set(KnownKey(change: change), at: key)
            model[byte] = change
        }
        #expect(generation.count == model.count)
    }

    @Test("First and last change of each key, in the order of the keys")
    func lastChanges() {
        let keys = ["b", "", "a long key/2", "b", "a long key", "a long key/2", "b"].map { Array($0.utf8) }
        #expect(LastChanges(count: keys.count) { keys[$0] }.places.map { [$0.first, $0.last] } == [[1, 1], [4, 4], [2, 5], [0, 6]])
        #expect(LastChanges(count: 0) { keys[$0] }.places.isEmpty)
    }
}
