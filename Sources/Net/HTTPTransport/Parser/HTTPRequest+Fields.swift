import NIOCore

/// The request head as received, for forwarding. The parser has ensured that it has no folded lines and no control characters
/// except tabs.
extension HTTPRequest {
    package var method: String {
        String(decoding: head.bytes.readableBytesView.prefix { $0 != UInt8(ascii: " ") }, as: UTF8.self)
    }

    package var target: String { withTarget { target in target.withUnsafeBufferPointer { String(decoding: $0, as: UTF8.self) } } }

    /// All header fields in order, including repeated ones, without whitespace around the values.
    package var allFields: [(name: String, value: String)] {
        head.bytes.readableBytesView.split(separator: UInt8(ascii: "\n")).dropFirst().compactMap { line in
            guard let colon = line.firstIndex(of: UInt8(ascii: ":")) else { return nil }
            var value = line[line.index(after: colon)...]
            while let first = value.first, Token.isBlank(first) { value.removeFirst() }
            while let last = value.last, Token.isBlank(last) || last == UInt8(ascii: "\r") { value.removeLast() }
            return (String(decoding: line[..<colon], as: UTF8.self), String(decoding: value, as: UTF8.self))
        }
    }
}
