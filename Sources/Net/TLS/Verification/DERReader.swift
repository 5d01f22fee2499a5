import SwiftASN1

/// A streaming reader for DER (X.690 §8.1, §10.1).
///
/// A CRL can have 100,000 entries, and a parser that builds the whole node tree needs ten times the size of its input.
struct DERReader {
    /// The identifier octet of a value.
    struct Tag: Equatable {
        let byte: UInt8

        static let boolean = Tag(byte: 0x01)
        static let integer = Tag(byte: 0x02)
        static let bitString = Tag(byte: 0x03)
        static let octetString = Tag(byte: 0x04)
        static let null = Tag(byte: 0x05)
        static let objectIdentifier = Tag(byte: 0x06)
        static let utf8String = Tag(byte: 0x0c)
        static let numericString = Tag(byte: 0x12)
        static let printableString = Tag(byte: 0x13)
        static let t61String = Tag(byte: 0x14)
        static let ia5String = Tag(byte: 0x16)
        static let utcTime = Tag(byte: 0x17)
        static let generalizedTime = Tag(byte: 0x18)
        static let bmpString = Tag(byte: 0x1e)
        static let sequence = Tag(byte: 0x30)
        static let set = Tag(byte: 0x31)

        static func explicit(_ number: UInt8) -> Tag { Tag(byte: 0xa0 | number) }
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

    /// A reader for the content of the next value.
    mutating func enter(_ tag: Tag) throws(TLSError) -> DERReader { DERReader(try next(tag).content) }

    mutating func nextIfPresent(_ tag: Tag) throws(TLSError) -> Value? { nextTag == tag ? try next(tag) : nil }

    mutating func nextObjectIdentifier() throws -> ASN1ObjectIdentifier {
        try ASN1ObjectIdentifier(derEncoded: next(.objectIdentifier).encoded)
    }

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
