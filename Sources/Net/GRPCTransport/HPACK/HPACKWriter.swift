import NIOCore

/// HPACK encoder (RFC 7541) for gRPC response headers and trailers. Nearly all responses use the same two blocks, which take
/// three bytes together once their fields are in the client's dynamic table.
struct HPACKWriter {
    /// The fields that are in the client's dynamic table. The newest has index 62.
    private var hasIndexedContentType = false
    private var hasIndexedStatus = false
    /// False if the client's dynamic table is too small.
    private var mayIndex = true
    private var needsTableSizeUpdate = false

    private static let maxMessageBytes = 8 << 10

    /// Handles the client's SETTINGS_HEADER_TABLE_SIZE.
    mutating func limitTable(to bytes: Int) {
        // Any reduction of the default size must be answered with a size update (RFC 7541 §4.2).
        guard bytes < 4096, mayIndex else { return }
        (mayIndex, needsTableSizeUpdate) = (false, true)
    }

    /// Whether the headers and trailers of a successful response can be sent as table indexes alone.
    var isFullyIndexed: Bool { hasIndexedContentType && hasIndexedStatus && mayIndex && !needsTableSizeUpdate }

    /// The two bytes that `writeHeaders` writes when `isFullyIndexed`.
    static func appendIndexedHeaders(to out: inout OutputRawSpan) {
        out.append(0x88)
        out.append(0xbf)
    }

    /// The one byte that `writeTrailers` writes for status OK when `isFullyIndexed`.
    static func appendIndexedTrailers(to out: inout OutputRawSpan) { out.append(0xbe) }

    /// Writes `:status: 200` and `content-type`.
    mutating func writeHeaders(into out: inout ByteBuffer) {
        writeTableSizeUpdateIfNeeded(&out)
        out.writeInteger(0x88 as UInt8)
        writeContentType(into: &out)
    }

    /// Writes a Trailers-Only response. The HTTP status is 200 unless the request was not a valid gRPC call.
    mutating func writeTrailersOnly(_ status: Int, _ message: String, http: Int, into out: inout ByteBuffer) {
        writeTableSizeUpdateIfNeeded(&out)
        if http == 200 {
            out.writeInteger(0x88 as UInt8)
        } else {
            out.writeInteger(0x08 as UInt8)
            Self.write(String(http), into: &out)
        }
        writeContentType(into: &out)
        write(status, message, into: &out)
    }

    mutating func writeTrailers(_ status: Int, _ message: String, into out: inout ByteBuffer) {
        writeTableSizeUpdateIfNeeded(&out)
        guard status == 0, message.isEmpty, mayIndex, hasIndexedContentType else { return write(status, message, into: &out) }
        if hasIndexedStatus {
            out.writeInteger(0xbe as UInt8)
        } else {
            hasIndexedStatus = true
            out.writeStaticString("\u{40}\u{0b}grpc-status\u{01}0")
        }
    }

    /// Writes literals that are not indexed.
    mutating func write(_ fields: [PlainField], into out: inout ByteBuffer) {
        writeTableSizeUpdateIfNeeded(&out)
        for (name, value) in fields {
            out.writeInteger(0 as UInt8)
            Self.write(name, into: &out)
            Self.write(value, into: &out)
        }
    }

    private mutating func writeTableSizeUpdateIfNeeded(_ out: inout ByteBuffer) {
        guard needsTableSizeUpdate else { return }
        needsTableSizeUpdate = false
        out.writeInteger(0x20 as UInt8)
    }

    private mutating func writeContentType(into out: inout ByteBuffer) {
        if hasIndexedContentType, mayIndex {
            out.writeInteger(hasIndexedStatus ? 0xbf : 0xbe as UInt8)
        } else if mayIndex {
            hasIndexedContentType = true
            out.writeStaticString("\u{5f}\u{10}application/grpc")
        } else {
            out.writeStaticString("\u{0f}\u{10}\u{10}application/grpc")
        }
    }

    private func write(_ status: Int, _ message: String, into out: inout ByteBuffer) {
        out.writeStaticString("\u{00}\u{0b}grpc-status")
        Self.write(String(status), into: &out)
        guard !message.isEmpty else { return }
        out.writeStaticString("\u{00}\u{0c}grpc-message")
        Self.write(Self.percentEncoded(message), into: &out)
    }

    private static func write(_ text: String, into out: inout ByteBuffer) {
        let count = text.utf8.count
        if count < 127 {
            out.writeInteger(UInt8(count))
        } else {
            out.writeInteger(127 as UInt8)
            var rest = count - 127
            while rest >= 128 {
                out.writeInteger(UInt8(rest & 0x7f) | 0x80)
                rest >>= 7
            }
            out.writeInteger(UInt8(rest))
        }
        out.writeString(text)
    }

    /// Percent-encodes `%` and all bytes that are not printable ASCII, as `grpc-message` requires.
    static func percentEncoded(_ message: String) -> String {
        let isPlain =
            message.utf8.count <= maxMessageBytes && message.utf8.allSatisfy { (0x20...0x7e).contains($0) && $0 != 0x25 }
        if isPlain { return message }
        let digits = Array("0123456789ABCDEF".utf8)
        var bytes: [UInt8] = []
        for byte in message.utf8 {
            if bytes.count >= maxMessageBytes { break }
            if (0x20...0x7e).contains(byte), byte != 0x25 {
                bytes.append(byte)
            } else {
                bytes += [0x25, digits[Int(byte >> 4)], digits[Int(byte & 15)]]
            }
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}
