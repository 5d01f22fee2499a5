import NIOCore
import TestSupport
import Testing

@testable import APICommon
@testable import V2API

/// Strings are scanned eight bytes at a time. The result must equal that of a byte-by-byte scan, wherever a special
/// byte occurs.
@Suite("Word-at-a-time scanning of long strings")
struct ByteScanTests {
    /// Generates mostly plain strings with occasional special bytes or characters.
    private static func texts(_ fragments: [String], seed: UInt64) -> [[UInt8]] {
        var generator = SeededGenerator(seed: seed)
        return (0..<3000).map { _ in
            var text: [UInt8] = []
            for _ in 0..<Int.random(in: 0...4, using: &generator) {
                text += Array(
                    repeating: UInt8.random(in: 0x61...0x7a, using: &generator),
                    count: Int.random(in: 0...20, using: &generator))
                if let fragment = fragments.randomElement(using: &generator) { text += Array(fragment.utf8) }
            }
            return text
        }
    }

    @Test("JSON escaping matches a per-character reference")
    func jsonEscapingMatchesReference() {
        let escapes = [
            "\"": "\\\"", "\\": "\\\\", "\n": "\\n", "<": "\\u003c", ">": "\\u003e", "&": "\\u0026",
            "\u{1f}": "\\u001f",
            "\u{2028}": "\\u2028",
        ]
        // Neighbours of the escaped characters, to catch a wrong bit mask.
        let plain = [" ", "!", "#", "$", "%", "'", "=", "?", "[", "]", "\u{7f}", "é", "日"]
        for text in Self.texts(Array(escapes.keys).sorted() + plain, seed: 1) {
            var buffer = ByteBuffer()
            buffer.writeJSONString(text)
            let expected = String(decoding: text, as: UTF8.self).unicodeScalars.map {
                escapes[String($0)] ?? String($0)
            }.joined()
            #expect(String(buffer: buffer) == "\"\(expected)\"")
        }
    }

    @Test("Each byte is escaped in a long string as it is in a short one", arguments: [0, 100, 255, 256, 511, 600])
    func byteIsEscapedTheSameAtAnyOffset(offset: Int) {
        let before = [UInt8](repeating: 0x78, count: offset)
        let after = [UInt8](repeating: 0x79, count: 600 - offset)
        func written(_ text: [UInt8]) -> [UInt8] {
            var buffer = ByteBuffer()
            buffer.writeJSONString(text)
            return Array(buffer.readableBytesView.dropFirst().dropLast())
        }
        for byte in UInt8.min...UInt8.max {
            let expected: [UInt8] = before + written([byte]) + after
            #expect(written(before + [byte] + after) == expected)
        }
    }

    @Test("Form decoding matches a simple reference")
    func formDecodingMatchesReference() throws {
        for text in Self.texts(["+", "%41", "=", "%26", "*", "$", "'", "é"], seed: 2) {
            var parameters = KeysParameters()
            try parameters.add((Array("dir=1&value=".utf8) + text + Array("&ttl=5".utf8)).span)
            var expected = String(decoding: text, as: UTF8.self)
            for (code, meaning) in [("+", " "), ("%41", "A"), ("%26", "&")] {
                expected = expected.split(separator: code, omittingEmptySubsequences: false).joined(separator: meaning)
            }
            #expect(parameters[.value].map { String(decoding: $0, as: UTF8.self) } == expected)
            #expect(parameters[.ttl] == Array("5".utf8) && parameters[.dir] == Array("1".utf8))
            #expect(throws: FormEncoding.SyntaxError.self) {
                try parameters.add((Array("value=".utf8) + text + Array(";".utf8)).span)
            }
        }
    }
}
