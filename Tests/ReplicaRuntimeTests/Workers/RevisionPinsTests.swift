import Testing

@testable import ReplicaRuntime

@Suite("Revision pins")
struct RevisionPinsTests {
    @Test("A compaction waits for reads of older revisions until they time out, but not for reads of newer ones")
    func compactionWaitsForOlderReadsUntilTheyTimeOut() {
        let (pins, second) = (RevisionPins(), Int64(1_000_000_000))
        pins.pin(5, isFirst: true, at: 0)
        pins.pin(9, isFirst: true, at: 0)
        #expect(pins.claimRemovable(of: 6, at: second) == 5 && pins.isAvailable(5) && !pins.isAvailable(4))
        // The client reads its chunks slowly.
        for now in 1...29 { pins.pin(5, isFirst: false, at: Int64(now) * second) }
        #expect(pins.claimRemovable(of: 6, at: 29 * second) == 5)
        pins.pin(5, isFirst: false, at: 30 * second)
        #expect(pins.claimRemovable(of: 6, at: 30 * second) == 6 && !pins.isAvailable(5) && pins.isAvailable(6))
        // The client stops reading.
        pins.pin(7, isFirst: true, at: 40 * second)
        #expect(pins.claimRemovable(of: 8, at: 42 * second) == 7)
        #expect(pins.claimRemovable(of: 8, at: 43 * second) == 8 && !pins.isAvailable(7))
    }

    @Test func chunkInFlightCannotRenewAnExpiredPin() {
        let (pins, second) = (RevisionPins(), Int64(1_000_000_000))
        for now in 0...30 { pins.pin(5, isFirst: now == 0, at: Int64(now) * second) }
        pins.hold(5)
        #expect(pins.claimRemovable(of: 6, at: 30 * second) == 5 && pins.hasExpired(5))
        pins.pin(5, isFirst: false, at: 30 * second)
        pins.release(5)
        #expect(pins.claimRemovable(of: 6, at: 30 * second) == 6 && !pins.hasExpired(5))
    }

    @Test func heldRevisionIsKeptUntilItsLastRelease() {
        let pins = RevisionPins()
        for _ in 0..<2 { pins.hold(5) }
        pins.release(5)
        #expect(pins.claimRemovable(of: 9, at: .max) == 5 && pins.isAvailable(5))
        pins.release(5)
        #expect(pins.claimRemovable(of: 9, at: .max) == 9 && !pins.isAvailable(5))
    }

    @Test("Compaction keeps up, with a small lag, under continuous reads")
    func compactionProgressesUnderContinuousReads() {
        let pins = RevisionPins()
        for now in 1...100 {
            pins.pin(Int64(now), isFirst: true, at: Int64(now) * 1_000_000_000)
            #expect(pins.claimRemovable(of: Int64(now) + 1, at: Int64(now) * 1_000_000_000) >= Int64(now) - 3)
        }
    }
}
