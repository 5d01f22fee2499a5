import GoCompat

extension V3 {
    /// Tokenizes the lines that a command reads from stdin.
    enum InputLine {
        /// Splits a line into words at whitespace, respecting quotes. Double-quoted words use Go's escapes, so they can
        /// contain any bytes.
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
