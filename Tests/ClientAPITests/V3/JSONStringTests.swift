import Testing

@testable import V3API

@Suite("The end of a JSON string")
struct JSONStringTests {
    /// The padding moves each case through every position of a word.
    @Test(arguments: 0..<20)
    func escapesAreSkipped(padding: Int) {
        let cases = [
            (#""x"#, 0), (#"\""x"#, 2), (#"\\"x"#, 2), (#"\\\"]"xxxxxxxx"#, 5), ("", 0), (#"\"#, 1), (#"\""#, 2),
        ]
        for (tail, end) in cases {
            let text = Array(("\"" + String(repeating: "a", count: padding) + tail).utf8)
            let found = text.span.endOfJSONString(from: 1)
            #expect(found == 1 + padding + end, "\(tail)")
        }
    }
}
