import GoCompat
import Testing

@Suite("JSON reader")
struct JSONReaderTests {
    @Test(
        "An unpaired surrogate becomes U+FFFD, and the escape after it is kept",
        arguments: [
            (#""\ud83d\ude00""#, "\u{1f600}"), (#""\ud83d\u0041""#, "\u{fffd}A"),
            (#""\ud83d\ud83d\ude00""#, "\u{fffd}\u{1f600}"),
            (#""\ude00\ud83d""#, "\u{fffd}\u{fffd}"),
        ])
    func unpairedSurrogateKeepsNextEscape(json: String, text: String) throws {
        #expect(try JSONValue.parse(Array(json.utf8)) == .string(Array(text.utf8)))
    }
}
