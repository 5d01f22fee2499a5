import GoCompat
import Testing

@Suite("Checked JSON")
struct CheckedJSONTests {
    /// Two spellings of 10^17 on which Foundation's decoder traps.
    private static let longNumbers = [
        "0." + String(repeating: "0", count: 130) + "1e148", "1" + String(repeating: "0", count: 200) + "e-183",
    ]

    @Test(arguments: longNumbers + ["1e9999", "01", "-", "1.", "1e", "1-2", "+1"])
    func oversizedOrMalformedNumberIsRejected(number: String) {
        #expect(throws: JSONValue.Malformed.self) {
            try CheckedJSON.decode([String: Int].self, from: #"{"\\":\#(number)}"#.utf8)
        }
    }

    @Test(arguments: longNumbers, [true, false])
    func numberCannotHideInUTF16(number: String, isBigEndian: Bool) {
        let text = "[\(number)]".utf8.flatMap { byte -> [UInt8] in isBigEndian ? [0, byte] : [byte, 0] }
        #expect(throws: JSONValue.Malformed.self) { try CheckedJSON.decode([Int].self, from: text) }
    }

    @Test(arguments: ["\u{301}", #"\u0301"#])
    func longTextIsRejectedOnlyAsName(mark: String) throws {
        let text = String(repeating: mark, count: 300)
        #expect(throws: JSONValue.Malformed.self) {
            try CheckedJSON.decode([String: Int].self, from: #"{"\#(text)" :1}"#.utf8)
        }
        #expect(
            try CheckedJSON.decode([String: String].self, from: #"{"a":"\#(text)","b":""}"#.utf8)["a"]?.utf8.count
                == 600)
    }

    @Test func ordinaryValuesAreDecoded() throws {
        #expect(
            try CheckedJSON.decode([UInt64?].self, from: "[0, 1.5E+3,\n\(UInt64.max), null]".utf8) == [
                0, 1500, .max, nil,
            ])
        #expect(
            try CheckedJSON.decode(String.self, from: #""ä\"\#(Self.longNumbers[0])""#.utf8) == "ä\""
                + Self.longNumbers[0])
    }
}
