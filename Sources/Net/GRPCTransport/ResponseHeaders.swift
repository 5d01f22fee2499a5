import NIOHPACK

/// The header lists of responses.
///
/// Only constant fields may be indexed: the client chooses the size of the encoder's dynamic table, so other fields could grow
/// it without bound. Each list must fit into one frame, because the library writes no CONTINUATION frames.
enum ResponseHeaders {
    static let start: HPACKHeaders = [":status": "200", "content-type": "application/grpc"]
    private static let success: HPACKHeaders = ["grpc-status": "0"]

    /// A `grpc-message` of this size fits into a frame even if every character has the longest Huffman code of ASCII, 19 bits.
    private static let maxMessageBytes = 6 << 10

    static func trailers(_ status: Int, _ message: String) -> HPACKHeaders {
        status == 0 && message.isEmpty ? success : unindexed(fields(status, message))
    }

    /// A Trailers-Only response. The HTTP status is 200 unless the request was not a valid gRPC call.
    static func trailersOnly(_ status: Int, _ message: String, http: Int) -> HPACKHeaders {
        unindexed([(":status", String(http)), ("content-type", "application/grpc")] + fields(status, message))
    }

    static func unindexed(_ fields: [PlainField]) -> HPACKHeaders {
        var headers = HPACKHeaders()
        for (name, value) in fields { headers.add(name: name, value: value, indexing: .nonIndexable) }
        return headers
    }

    private static func fields(_ status: Int, _ message: String) -> [PlainField] {
        var fields: [PlainField] = [("grpc-status", String(status))]
        if !message.isEmpty { fields.append(("grpc-message", percentEncoded(message))) }
        return fields
    }

    /// Percent-encodes `%` and all bytes that are not printable ASCII, as `grpc-message` requires.
    private static func percentEncoded(_ message: String) -> String {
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
