import Raft
import StorageFiles
import Testing

@Suite("Text and literals in the SQL views")
struct LiteralsTests {
    private func isText(_ bytes: [UInt8], isValue: Bool) -> Bool {
        String(validating: bytes, as: UTF8.self)?.unicodeScalars.allSatisfy {
            $0.properties.generalCategory != .control || isValue && (9...13).contains($0.value)
        } ?? false
    }

    @Test func everyByteIsFoundAtEveryPlace() {
        for (count, place) in [(1, 0), (7, 6), (8, 0), (9, 8), (21, 11), (300, 255), (300, 256), (300, 299)] {
            for byte in UInt8.min...UInt8.max {
                var bytes = [UInt8](repeating: UInt8(ascii: "a"), count: count)
                bytes[place] = byte
                for isValue in [false, true]
                where Literals.isText(bytes, isValue: isValue) != isText(bytes, isValue: isValue) {
                    Issue.record("byte \(byte) at \(place) of \(count)")
                }
            }
        }
    }

    @Test func agreesWithTheStandardLibraryOnMixedText() {
        let text = ["plain text, ", "a", "한국어", "é", "©", "😀", "\u{FFFD}", "\n"].map { Array($0.utf8) }
        let faults: [[UInt8]] = [
            [0xa9], [0xc2, 0x9b], [0xc2], [0xe4, 0xb8], [0xe0, 0x82, 0xa9], [0xed, 0xa0, 0x80], [0x1b],
        ]
        var random = SplitMix64(seed: 1)
        for round in 0..<2000 {
            var parts = (0..<random.next() % 12).map { _ in text[Int(random.next() % 8)] }
            if round % 2 == 0 {
                parts.insert(faults[round / 2 % faults.count], at: Int(random.next() % UInt64(parts.count + 1)))
            }
            let bytes = parts.flatMap(\.self)
            for isValue in [false, true] {
                #expect(Literals.isText(bytes, isValue: isValue) == isText(bytes, isValue: isValue), "\(bytes)")
            }
        }
    }
}
