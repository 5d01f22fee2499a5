import Codec
import Raft
import StateStore
import StorageFiles
import TestSupport
import Testing
import V2Store

@Suite("Key existence filter")
struct KeyExistenceFilterTests {
    private func key(_ number: Int) -> [UInt8] { Array("/services/\(number % 100)/\(number)".utf8) }

    @Test("The Bloom filter has no false negatives and few false positives")
    func bloomFilterHasNoFalseNegativesAndFewFalsePositives() {
        var filter = BloomFilter()
        #expect(!filter.mayContain(key(0)))
        for number in 0..<60_000 { filter.insert(key(number)) }
        #expect((0..<60_000).allSatisfy { filter.mayContain(key($0)) })
        let falsePositives = (60_000..<120_000).count { filter.mayContain(key($0)) }
        #expect(falsePositives < 1200, "\(falsePositives) of 60,000")
    }

    @Test("Existing keys load in chunks, and only then can a key be known to be missing")
    func keyIsKnownMissingOnlyAfterAllKeysAreLoaded() throws {
        let stored = (0..<1000).map(key).sorted { $0.lexicographicallyPrecedes($1) }
        var keys = KeyExistenceFilter()
        var reads = 0
        var lookups = 0
        while keys.mayContain(Array("/none".utf8)) {
            #expect(lookups < 1000)
            lookups += 1
            try keys.recordMiss { last, count throws(StorageError) in
                reads += 1
                return Array(stored.drop { !last.lexicographicallyPrecedes($0) }.prefix(count))
            }
        }
        #expect(reads == 4)
        #expect(stored.allSatisfy { keys.mayContain($0) })
        keys.insert(Array("/none".utf8))
        #expect(keys.mayContain(Array("/none".utf8)))
    }

    @Test("An overflowed filter matches every key, and resets only if it had been fully loaded")
    func overflowedFilterResetsOnlyIfItWasFullyLoaded() throws {
        var keys = KeyExistenceFilter(maxSegments: 1)
        try keys.recordMiss { _, _ in [] }
        #expect(!keys.mayContain(key(0)))
        for number in 1...10_000 { keys.insert(key(number)) }
        #expect(keys.mayContain(key(0)))
        keys.resetIfFull()
        try keys.recordMiss { _, _ in [key(1)] }
        #expect(!keys.mayContain(key(0)) && keys.mayContain(key(1)))

        var overflowed = KeyExistenceFilter(maxSegments: 1)
        for number in 1...10_000 { overflowed.insert(key(number)) }
        overflowed.resetIfFull()
        try overflowed.recordMiss { _, _ in [] }
        #expect(overflowed.mayContain(key(0)))
    }

    @Test(arguments: [false, true])
    func filterGrowsFurtherOnlyWhileItsKeysExist(areDeleted: Bool) throws {
        var keys = KeyExistenceFilter(maxSegments: 2, freeSegments: 1)
        try keys.recordMiss { _, _ in [] }
        for number in 1...10_000 {
            keys.insert(key(number))
            if areDeleted { keys.recordDeletions(1) }
        }
        #expect((-100..<0).allSatisfy { keys.mayContain(key($0)) } == areDeleted)
        keys.resetIfFull()
        try keys.recordMiss { _, _ in [] }
        #expect(keys.mayContain(key(1)) != areDeleted)
    }

    @Test("After a restart, a stored node is never treated as new, at any stage of loading")
    func storedNodeIsNeverTreatedAsNewAfterRestart() throws {
        let directory = try TemporaryDirectory()
        let fixture = try StateFixture(directory.file("tree.db"))
        var index: UInt64 = 0
        func set(_ number: Int) throws -> Event? {
            index += 1
            var command = Command(.set, TreePath(clean: key(number)))
            command.value = Array("\(index)".utf8)
            let payload = CommandCodec.encode(command, time: 1, client: [], request: index)
            guard
                case .event(let event) = try fixture.stateMachine.apply(
                    LogEntry(index: Index(index), term: 1, payload: payload))
            else { return nil }
            return event
        }
        for number in 0..<1500 { _ = try set(number) }
        try fixture.restart()
        for number in 0..<1500 {
            #expect(try set(number)?.previous != nil, "\(number)")
            let event = try set(10_000 + number)
            #expect(event != nil && event?.previous == nil, "\(10_000 + number)")
            if number % 100 == 0 { fixture.freeze() }
            if number % 150 == 0 { try fixture.finishWriting() }
        }
        for number in 10_000..<11_500 { #expect(try set(number)?.previous != nil, "\(number)") }
        try fixture.close()
    }
}
