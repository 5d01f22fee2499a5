import GoCompat
import HTTPTransport
import NIOCore

extension ByteBuffer {
    /// Writes a quoted JSON string as Go's encoder does. See `JSONEscaper`.
    ///
    /// - Parameter prefix: Written before the string.
    package mutating func writeJSONString(_ bytes: [UInt8], after prefix: StaticString = "") {
        let text = bytes.span
        let quote = UInt8(ascii: "\"")
        if JSONEscaper.isPlain(text) {
            return writeWithOutputRawSpan(minimumWritableBytes: prefix.utf8CodeUnitCount + text.count + 2) { out in
                out.append(prefix)
                out.append(quote)
                out.append(bytes)
                out.append(quote)
            }
        }
        writeStaticString(prefix)
        writeInteger(quote)
        JSONEscaper.escape(text) { writeBytes(UnsafeRawBufferPointer($0)) }
        writeInteger(quote)
    }

    package mutating func writeJSONString(_ text: String, after prefix: StaticString = "") {
        writeJSONString(Array(text.utf8), after: prefix)
    }

    /// Writes `null` for nil, as Go's encoder does.
    package mutating func writeJSONArray<Item>(
        _ items: [Item]?, after prefix: StaticString, _ write: (inout Self, Item) -> Void
    ) {
        writeStaticString(prefix)
        writeStaticString(items == nil ? "null" : "[")
        guard let items else { return }
        for (position, item) in items.enumerated() {
            if position > 0 { writeStaticString(",") }
            write(&self, item)
        }
        writeStaticString("]")
    }
}
