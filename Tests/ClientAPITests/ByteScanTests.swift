import NIOCore
import TestSupport
import Testing

@testable import ClientAPI

/// Texts are read eight bytes at a time where nothing is of interest; wherever something is, the answer is that of one byte at a time.
@Suite("Long texts")
struct ByteScanTests {
    /// Mostly plain, with a byte or a character of interest here and there.
    private static func texts(_ pieces: [String], seed: UInt64) -> [[UInt8]] {
        var generator = SeededGenerator(seed: seed)
        return (0..<3000).map { _ in
            var text: [UInt8] = []
            for _ in 0..<Int.random(in: 0...4, using: &generator) {
                text += Array(repeating: UInt8.random(in: 0x61...0x7a, using: &generator), count: Int.random(in: 0...20, using: &generator))
                if let piece = pieces.randomElement(using: &generator) { text += Array(piece.utf8) }
            }
            return text
        }
    }

    @Test("Strings in JSON")
    func json() {
        let escapes = ["\"": "\\\"", "\\": "\\\\", "\n": "\\n", "<": "\\u003c", ">": "\\u003e", "&": "\\u0026", "\u{1f}": "\\u001f", "\u{2028}": "\\u2028"]
        // Neighbours of those that are escaped, in case a bit is overlooked.
        let plain = [" ", "!", "#", "$", "%", "'", "=", "?", "[", "]", "\u{7f}", "é", "日"]
        for text in Self.texts(Array(escapes.keys).sorted() + plain, seed: 1) {
            var buffer = ByteBuffer()
            buffer.writeJSONString(text)
            let expected = String(decoding: text, as: UTF8.self).unicodeScalars.map { escapes[String($0)] ?? String($0) }.joined()
            #expect(String(buffer: buffer) == "\"\(expected)\"")
        }
    }

    @Test("Each byte in a long string is written as it is in a short one", arguments: [0, 100, 255, 256, 511, 600])
    func longStrings(place: Int) {
        let (before, behind) = ([UInt8](repeating: 0x78, count: place), [UInt8](repeating: 0x79, count: 600 - place))
        func written(_ text: [UInt8]) -> [UInt8] {
            var buffer = ByteBuffer()
            buffer.writeJSONString(text)
            return Array(buffer.readableBytesView.dropFirst().dropLast())
        }
        for byte in UInt8.min...UInt8.max {
            let expected: [UInt8] = before + written([byte]) + behind
            #expect(written(before + [byte] + behind) == expected)
        }
    }

    @Test("Values in forms")
    func forms() throws {
        for text in Self.texts(["+", "%41", "=", "%26", "*", "$", "'", "é"], seed: 2) {
            var parameters = KeysParameters()
            try parameters.add((Array("dir=1&value=".utf8) + text + Array("&ttl=5".utf8)).span)
            var expected = String(decoding: text, as: UTF8.self)
            for (code, meaning) in [("+", " "), ("%41", "A"), ("%26", "&")] { expected = expected.split(separator: code, omittingEmptySubsequences: false).joined(separator: meaning) }
            #expect(parameters[.value].map { String(decoding: $0, as: UTF8.self) } == expected)
            #expect(parameters[.ttl] == Array("5".utf8) && parameters[.dir] == Array("1".utf8))
            #expect(throws: FormText.SyntaxError.self) { try parameters.add((Array("value=".utf8) + text + Array(";".utf8)).span) }
        }
    }
}
