import Testing

@testable import StateStore
@testable import StorageFiles

/// All sizes are in MiB, and the cap is 400 unless a test names another.
@Suite("The exemption from the default quota's cap")
struct QuotaRecordTests {
    /// Opens a store with this header field.
    private func open(_ field: Int64, size: Int, cap: Int = 400, isRestored: Bool = false) -> QuotaRecord {
        let earlier = QuotaRecord(field: field, bytes: size << 20)
        return QuotaRecord(after: earlier, bytes: size << 20, capBytes: cap << 20, isRestored: isRestored)
    }

    /// The field of a store that has grown from nothing under a cap.
    private func filled(to size: Int, cap: Int = 400) -> Int64 { open(0, size: 0, cap: cap).field(bytes: size << 20) }

    @Test(arguments: [(340, false), (350, true), (390, true), (600, true)])
    func storeWithoutARecordIsExemptFromNearTheCapOn(size: Int, isExempt: Bool) {
        #expect(open(0, size: size).isExempt == isExempt)
    }

    @Test(arguments: [390, 400, 430, 700])
    func storeThatHasGrownUnderTheCapIsNeverExempt(size: Int) {
        #expect(!open(filled(to: size), size: size).isExempt)
        #expect(!open(filled(to: size), size: size, cap: 200).isExempt)
    }

    @Test func storeThatHasGrownAfterARollbackIsExempt() {
        #expect(open(filled(to: 100), size: 390).isExempt)
        #expect(open(filled(to: 400), size: 420).isExempt)
    }

    @Test func restoreExemptsAStoreAboveTheCapUnlessThatCapHasFilledIt() {
        #expect(!open(0, size: 390, isRestored: true).isExempt)
        #expect(open(0, size: 410, isRestored: true).isExempt)
        #expect(open(filled(to: 410, cap: 4000), size: 410, isRestored: true).isExempt)
        #expect(!open(filled(to: 430), size: 430, isRestored: true).isExempt)
    }

    @Test func exemptionEndsOnlyOnAVolumeThatIsLargeEnough() {
        let exempt = open(0, size: 600).field(bytes: 600 << 20)
        #expect(open(exempt, size: 10).isExempt)
        #expect(open(exempt, size: 800).isExempt)
        #expect(open(exempt, size: 600, cap: 650).isExempt)
        #expect(!open(exempt, size: 600, cap: 800).isExempt)
    }

    @Test func fieldIsNeverMistakenForASchemaNumber() {
        #expect(QuotaRecord(field: 0x6574_0004, bytes: 1) == nil)
        #expect(QuotaRecord(after: nil, bytes: 0, capBytes: 1 << 60, isRestored: false).field(bytes: 1 << 60) < 1 << 30)
    }

    @Test(arguments: [(20, 5), (100, 39), (120, 48), (20_000, 8000)])
    func capIsTwoFifthsOfAllButTinyVolumes(volume: Int, cap: Int) {
        #expect(SpaceBudget.capBytes(ofVolume: volume << 20) >> 20 == cap)
    }
}
