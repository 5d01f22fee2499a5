/// Escapes text as Go's `net/url`, `path` and `encoding/json` do, so that requests and output match etcd's.
@usableFromInline
package enum GoText {
    /// Escapes a query or form value. A space becomes `+`.
    package static func queryEscaped(_ bytes: some Sequence<UInt8>) -> String {
        let space = UInt8(ascii: " ")
        let text = percentEncoded(bytes) { isUnreserved($0) || $0 == space }
        return String(decoding: text.utf8.map { $0 == space ? UInt8(ascii: "+") : $0 }, as: UTF8.self)
    }

    /// Escapes a path. Letters, digits and `-_.~$&+,/:;=@` are left as they are.
    package static func pathEscaped(_ bytes: some Sequence<UInt8>) -> String {
        percentEncoded(bytes) { isUnreserved($0) || "$&+,/:;=@".utf8.contains($0) }
    }

    /// Writes each byte as `%XX`, except the ASCII bytes for which `keeps` returns true.
    @inlinable
    package static func percentEncoded(_ bytes: some Sequence<UInt8>, keeps: (UInt8) -> Bool) -> String {
        var text: [UInt8] = []
        text.reserveCapacity(bytes.underestimatedCount)
        for byte in bytes {
            if keeps(byte) {
                text.append(byte)
            } else {
                text.append(UInt8(ascii: "%"))
                text.append(Hex.digit(byte >> 4, uppercase: true))
                text.append(Hex.digit(byte & 0xf, uppercase: true))
            }
        }
        return String(decoding: text, as: UTF8.self)
    }

    /// Decodes each `%XX`. Any other percent sign stays as it is.
    package static func percentDecoded(_ text: some Collection<UInt8>) -> [UInt8] {
        var rest = text[...]
        var bytes: [UInt8] = []
        while let byte = rest.popFirst() {
            let escaped = byte == UInt8(ascii: "%") ? Hex.decoded(rest.prefix(2))?.first : nil
            bytes.append(escaped ?? byte)
            if escaped != nil { rest.removeFirst(2) }
        }
        return bytes
    }

    /// Like Go's `path.Clean`, but the result is absolute and keeps a trailing slash. `..` never goes above the root.
    package static func cleaned(path: [UInt8]) -> [UInt8] {
        let slash = UInt8(ascii: "/")
        var segments: [ArraySlice<UInt8>] = []
        for segment in path.split(separator: slash) {
            if segment.elementsEqual(".".utf8) { continue }
            if segment.elementsEqual("..".utf8) {
                _ = segments.popLast()
            } else {
                segments.append(segment)
            }
        }
        var clean: [UInt8] = []
        for segment in segments {
            clean.append(slash)
            clean.append(contentsOf: segment)
        }
        if clean.isEmpty || path.last == slash { clean.append(slash) }
        return clean
    }

    package static func cleaned(path: String) -> String {
        String(decoding: cleaned(path: Array(path.utf8)), as: UTF8.self)
    }

    /// Returns a quoted JSON string. See `JSONEscaper`.
    package static func json(_ text: String, isHTMLSafe: Bool = true) -> String {
        let bytes = Array(text.utf8)
        var result = [UInt8(ascii: "\"")]
        JSONEscaper.escape(bytes.span, isHTMLSafe: isHTMLSafe) { result.append(contentsOf: $0) }
        result.append(UInt8(ascii: "\""))
        return String(decoding: result, as: UTF8.self)
    }

    private static func isUnreserved(_ byte: UInt8) -> Bool {
        switch byte {
        case 0x30...0x39, 0x41...0x5a, 0x61...0x7a, 0x2d, 0x5f, 0x2e, 0x7e: true
        default: false
        }
    }
}
