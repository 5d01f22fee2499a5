import HTTPTransport
import NIOCore
import Testing

@Suite("Formatting of numbers")
struct NumberTextTests {
    @Test("Numbers are written in decimal digits", arguments: [0, 9, 10, 99, 100, 12_345_678_901, UInt64.max])
    func numbersAreWrittenInDecimal(number: UInt64) {
        var buffer = ByteBuffer()
        buffer.writeDecimal(number)
        #expect(String(buffer: buffer) == "\(number)")
    }
}
