/// The loop that all escapers of text share. It copies runs of plain ASCII at once, because most text has little else.
package enum Escaping {
    /// Appends `bytes` to `text`.
    ///
    /// - Parameters:
    ///   - invalid: Replaces each byte that is not UTF-8. By default they become U+FFFD, as in `String(decoding:as:)`.
    ///   - escape: Gets quotation marks, backslashes and all but printable ASCII. Returns nil to keep the scalar.
    package static func append(
        _ bytes: ArraySlice<UInt8>, to text: inout [UInt8],
        invalid: ((UInt8) -> String)? = nil,
        escape: (Unicode.Scalar) -> String?
    ) {
        bytes.withUnsafeBufferPointer { run in
            var position: Int = 0
            while position < run.count {
                let start: Int = position
                while position < run.count, isPlain(run[position]) { position += 1 }
                if position > start { text.append(contentsOf: UnsafeBufferPointer(rebasing: run[start..<position])) }
                var parser: UTF8.ForwardParser = UTF8.ForwardParser()
                var iterator: UnsafeBufferPointer<UInt8>.Iterator = UnsafeBufferPointer(rebasing: run[position...])
                    .makeIterator()
                switch parser.parseScalar(from: &iterator) {
                case .valid(let encoded):
                    if let escaped = escape(UTF8.decode(encoded)) {
                        append(escaped, to: &text)
                    } else {
                        for byte in encoded { text.append(byte) }
                    }
                    position += encoded.count
                case .error(let count):
                    if let invalid {
                        for byte in run[position..<position + count] { append(invalid(byte), to: &text) }
                    } else {
                        for byte in [0xef, 0xbf, 0xbd] as [UInt8] { text.append(byte) }
                    }
                    position += count
                case .emptyInput: break
                }
            }
        }
    }

    /// As `append`, for a whole string.
    package static func text(_ bytes: ArraySlice<UInt8>, escape: (Unicode.Scalar) -> String?) -> String {
        var text: [UInt8] = []
        text.reserveCapacity(bytes.count)
        append(bytes, to: &text, escape: escape)
        return String(decoding: text, as: UTF8.self)
    }

    /// `\u` and four digits for each UTF-16 unit, as in JSON.
    package static func unicodeEscape(_ scalar: Unicode.Scalar) -> String {
        String(unsafeUninitializedCapacity: 12) { text in
            var count: Int = 0
            for unit in scalar.utf16 {
                text[count] = UInt8(ascii: "\\")
                text[count + 1] = UInt8(ascii: "u")
                for digit in 0..<4 { text[count + 2 + digit] = Hex.digit(UInt8(unit >> (12 - 4 * digit) & 0xf)) }
                count += 6
            }
            return count
        }
    }

    private static func append(_ string: consuming String, to text: inout [UInt8]) {
        string.withUTF8 { for byte in $0 { text.append(byte) } }
    }

    private static func isPlain(_ byte: UInt8) -> Bool {
        byte >= 0x20 && byte < 0x7f && byte != UInt8(ascii: "\"") && byte != UInt8(ascii: "\\")
    }
}
