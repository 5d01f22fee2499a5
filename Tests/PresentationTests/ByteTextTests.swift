import OperatorText
import Presentation
import Testing

@Suite("Bytes as text")
struct ByteTextTests {
    @Test(
        arguments: [
            [], Array("é\u{fffd}".utf8), Array(0...255), [0xc3], [0xf0, 0x9f, 0x41], [0xed, 0xa0, 0x80],
            Array("\u{10fee9}".utf8), [0xe9] + Array("\u{301}".utf8),
        ] as [[UInt8]])
    func anyBytesComeBack(bytes: [UInt8]) {
        #expect(ByteText.bytes(ByteText.text(bytes)) == bytes)
        #expect(KeyFormat.parse(ByteText.text(bytes)) == bytes)
        #expect(KeyFormat.parse(KeyFormat.format(bytes)) == bytes)
    }

    @Test func onlyValidTextIsPlain() {
        #expect(ByteText.isPlain(ByteText.text("é\u{fffd}".utf8)) && !ByteText.isPlain(ByteText.text([0xe9])))
    }

    @Test func terminalGetsNoControlCharacterInAnyEncoding() {
        let shown = SafeText.forTerminal(Array("é\t\u{1b}[2J\u{9b}\r\n".utf8) + [0x9b])
        #expect(String(decoding: shown, as: UTF8.self) == #"é\#t\u001b[2J\u009b\u000d\#n\x9b"#)
    }
}
