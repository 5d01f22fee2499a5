/// A streaming reader for DER (X.690 §8.1, §10.1).
///
/// A CRL can have 100,000 entries, and a parser that builds the whole node tree needs ten times the size of its input.
struct DERReader {
    /// The identifier octet of a value.
    struct Tag: Equatable {
        let byte: UInt8

        static let integer = Tag(byte: 0x02)
        static let bitString = Tag(byte: 0x03)
        static let objectIdentifier = Tag(byte: 0x06)
        static let sequence = Tag(byte: 0x30)
    }

    struct Value {
        /// The whole encoding, including tag and length.
        let encoded: ArraySlice<UInt8>
        let content: ArraySlice<UInt8>
    }

    private var remaining: ArraySlice<UInt8>

    init(_ bytes: ArraySlice<UInt8>) { remaining = bytes }

    /// Nil at the end of the input.
    var nextTag: Tag? { remaining.first.map(Tag.init) }

    /// - Throws: If the next value is missing, truncated or has a different tag.
    mutating func next(_ tag: Tag) throws(TLSError) -> Value {
        guard let found = nextTag else { throw TLSError("truncated DER data") }
        guard found == tag else { throw TLSError("unexpected DER tag \(found.byte), expected \(tag.byte)") }
        var head = remaining.dropFirst()
        guard let first = head.popFirst() else { throw TLSError("truncated DER data") }
        var length = Int(first)
        // Long form: the low bits give the number of length octets. Four are enough for any file read here.
        if first >= 0x80 {
            let count = Int(first & 0x7f)
            guard (1...4).contains(count), head.count >= count else { throw TLSError("invalid DER length") }
            length = head.prefix(count).reduce(0) { $0 << 8 | Int($1) }
            head = head.dropFirst(count)
        }
        guard length <= head.count else { throw TLSError("truncated DER data") }
        let content = head.prefix(length)
        defer { remaining = remaining[content.endIndex...] }
        return Value(encoded: remaining[..<content.endIndex], content: content)
    }
}
