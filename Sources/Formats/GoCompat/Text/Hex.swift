/// Hexadecimal digits.
@usableFromInline
package enum Hex {
    /// The value of a digit in either case.
    @inlinable
    package static func value(_ byte: UInt8) -> UInt8? {
        switch byte {
        case UInt8(ascii: "0")...UInt8(ascii: "9"): byte - UInt8(ascii: "0")
        case UInt8(ascii: "a")...UInt8(ascii: "f"): byte - UInt8(ascii: "a") + 10
        case UInt8(ascii: "A")...UInt8(ascii: "F"): byte - UInt8(ascii: "A") + 10
        default: nil
        }
    }

    /// Returns two digits for each byte.
    @inlinable
    package static func encoded(_ bytes: some Sequence<UInt8>, uppercase: Bool = false) -> String {
        var text: [UInt8] = []
        text.reserveCapacity(2 * bytes.underestimatedCount)
        for byte in bytes {
            text.append(digit(byte >> 4, uppercase: uppercase))
            text.append(digit(byte & 0xf, uppercase: uppercase))
        }
        return String(decoding: text, as: UTF8.self)
    }

    /// Returns `\x` and two digits for each byte.
    package static func escaped(_ bytes: [UInt8]) -> [UInt8] {
        var text: [UInt8] = Array(repeating: UInt8(ascii: "\\"), count: 4 * bytes.count)
        for (position, byte) in bytes.enumerated() {
            text[4 * position + 1] = UInt8(ascii: "x")
            text[4 * position + 2] = digit(byte >> 4)
            text[4 * position + 3] = digit(byte & 0xf)
        }
        return text
    }

    /// Returns nil unless the text consists of pairs of digits.
    package static func decoded(_ text: some Sequence<UInt8>) -> [UInt8]? {
        var bytes: [UInt8] = []
        var digits = text.makeIterator()
        while let first = digits.next() {
            guard let high = value(first), let low = digits.next().flatMap(value) else { return nil }
            bytes.append(high << 4 | low)
        }
        return bytes
    }

    /// - Precondition: `value` is less than 16.
    @inlinable
    package static func digit(_ value: UInt8, uppercase: Bool = false) -> UInt8 {
        value < 10 ? UInt8(ascii: "0") + value : UInt8(ascii: uppercase ? "A" : "a") + value - 10
    }
}
