extension V3 {
    /// Tokenizes the lines that a command reads from stdin.
    enum InputLine {
        /// Splits a line into words at whitespace, respecting quotes. Double-quoted words use Go's escapes, so they can contain
        /// any bytes.
        ///
        /// - Throws: `CommandError` for an invalid escape.
        static func words(of line: [UInt8]) throws(CommandError) -> [[UInt8]] {
            var words: [[UInt8]] = []
            var rest = line[...]
            while let first = rest.first {
                switch first {
                case quote:
                    guard let end = endOfQuoted(rest) else {
                        // Skip an unterminated quote.
                        rest.removeFirst()
                        continue
                    }
                    guard let word = GoLiteral.unquoted(rest[..<end]) else {
                        throw CommandError(v3: "invalid syntax", status: CommandError.invalidInput)
                    }
                    words.append(word)
                    rest = rest[end...]
                case apostrophe:
                    let word = rest.dropFirst().prefix { $0 != apostrophe }
                    rest = rest.dropFirst()
                    guard word.endIndex < rest.endIndex else { continue }
                    words.append(Array(word))
                    rest = rest[(word.endIndex + 1)...]
                case _ where isWhitespace(first): rest.removeFirst()
                default:
                    let word = rest.prefix { !isWhitespace($0) }
                    words.append(Array(word))
                    rest = rest[word.endIndex...]
                }
            }
            return words
        }

        /// Returns the index after the closing quote of a double-quoted string; nil if it is unterminated.
        static func endOfQuoted(_ text: ArraySlice<UInt8>) -> Int? {
            var position = text.startIndex + 1
            while position < text.endIndex {
                if text[position] == quote { return position + 1 }
                position += text[position] == UInt8(ascii: "\\") ? 2 : 1
            }
            return nil
        }

        static func isWhitespace(_ byte: UInt8) -> Bool { byte == 0x20 || (0x09...0x0d).contains(byte) }

        static func trimmed(_ line: [UInt8]) -> [UInt8] {
            Array(line.drop(while: isWhitespace).reversed().drop(while: isWhitespace).reversed())
        }

        private static let quote = UInt8(ascii: "\"")
        private static let apostrophe = UInt8(ascii: "'")
    }
}

extension GoLiteral {
    /// Decodes a double-quoted Go string literal, including its quotes. Returns nil for an invalid escape.
    static func unquoted(_ text: ArraySlice<UInt8>) -> [UInt8]? {
        guard text.count >= 2, text.first == UInt8(ascii: "\""), text.last == UInt8(ascii: "\"") else { return nil }
        var result: [UInt8] = []
        var rest = text.dropFirst().dropLast()
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "\\") else {
                result.append(byte)
                continue
            }
            guard let letter = rest.popFirst() else { return nil }
            func number(_ digits: ArraySlice<UInt8>, _ radix: Int, _ count: Int) -> UInt32? {
                digits.count == count ? UInt32(String(decoding: digits, as: UTF8.self), radix: radix) : nil
            }
            switch letter {
            case UInt8(ascii: "a"): result.append(7)
            case UInt8(ascii: "b"): result.append(8)
            case UInt8(ascii: "f"): result.append(12)
            case UInt8(ascii: "n"): result.append(10)
            case UInt8(ascii: "r"): result.append(13)
            case UInt8(ascii: "t"): result.append(9)
            case UInt8(ascii: "v"): result.append(11)
            case UInt8(ascii: "\\"), UInt8(ascii: "\""): result.append(letter)
            case UInt8(ascii: "x"):
                guard let value = number(rest.prefix(2), 16, 2) else { return nil }
                result.append(UInt8(value))
                rest = rest.dropFirst(2)
            case UInt8(ascii: "0")...UInt8(ascii: "7"):
                guard let value = number([letter] + rest.prefix(2), 8, 3), value < 256 else { return nil }
                result.append(UInt8(value))
                rest = rest.dropFirst(2)
            case UInt8(ascii: "u"), UInt8(ascii: "U"):
                let count = letter == UInt8(ascii: "u") ? 4 : 8
                guard let value = number(rest.prefix(count), 16, count), let scalar = Unicode.Scalar(value) else { return nil }
                result += String(scalar).utf8
                rest = rest.dropFirst(count)
            default: return nil
            }
        }
        return result
    }
}
