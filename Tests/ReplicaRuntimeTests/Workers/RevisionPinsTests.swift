import Testing

@testable import Workers

@Suite("Revision pins")
struct RevisionPinsTests {
    @Test func compactionWaitsForTheLastPinOfAnOlderRevision() {
        let pins = RevisionPins()
        var held = [12, 5, 5].map { RevisionPins.Pin($0, in: pins) }
        held.removeLast()
        #expect(pins.claimRemovable(of: 9) == 5 && pins.isAvailable(5) && !pins.isAvailable(4))
        held.removeLast()
        #expect(pins.claimRemovable(of: 9) == 9 && !pins.isAvailable(5) && held.count == 1)
    }
}
