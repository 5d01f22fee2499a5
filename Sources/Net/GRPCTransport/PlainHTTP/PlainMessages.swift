import HTTPTransport
import NIOCore

typealias PlainField = (name: String, value: String)

/// Translates an HTTP/2 request into the syntax of HTTP/1.1 (RFC 9113 §8.2, §8.3).
///
/// No byte from the client may change the structure of the result: the pseudo-headers and fields contain no delimiter, and the
/// body is exactly as long as the head says. `RequestHeaders` has already checked the order and number of the pseudo-headers and
/// rejected connection-specific fields. The listener's parser checks the rest.
struct PlainRequest {
    private var head = ByteBuffer()
    /// The body bytes that `content-length` still announces; nil for a body of unknown length, which is chunked.
    private var remainingBytes: Int?

    /// Nil if the request is malformed.
    init?(_ fields: [PlainField], hasBody: Bool) {
        var (method, target) = ("", "")
        var host: String?
        var lines = ""
        for (name, value) in fields {
            guard value.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7f || $0 == 9 }) else { return nil }
            switch name {
            case ":method": method = value
            case ":path": target = value
            case ":scheme", "te": break
            case ":authority", "host":
                guard host?.lowercased().utf8.elementsEqual(value.lowercased().utf8) ?? true else { return nil }
                host = value
            case "content-length":
                guard value.utf8.allSatisfy(Token.isDigit), let length = Int(value), remainingBytes ?? length == length else {
                    return nil
                }
                remainingBytes = length
            default:
                guard Self.isToken(name) else { return nil }
                lines += "\(name): \(value)\r\n"
            }
        }
        guard Self.isToken(method), target == "*" || target.utf8.first == UInt8(ascii: "/"),
            !target.utf8.contains(where: Token.isBlank), hasBody || remainingBytes ?? 0 == 0
        else { return nil }
        head.writeString("\(method) \(target) HTTP/1.1\r\n")
        if let host { head.writeString("host: \(host)\r\n") }
        if let remainingBytes {
            head.writeString("content-length: \(remainingBytes)\r\n")
        } else if hasBody {
            head.writeStaticString("transfer-encoding: chunked\r\n")
        }
        head.writeString(lines + "\r\n")
    }

    private static func isToken(_ text: String) -> Bool { !text.isEmpty && text.utf8.allSatisfy(Token.contains) }

    mutating func takeHead() -> ByteBuffer { exchange(&head, with: ByteBuffer()) }

    /// Translates a non-empty part of the body; nil if the body is longer than announced. The result is a copy, because a slice
    /// would keep the socket's read buffer allocated.
    mutating func translate(_ content: ByteBuffer) -> ByteBuffer? {
        guard let remaining = remainingBytes else { return StreamChunk(content, allocator: ByteBufferAllocator()).framed }
        guard content.readableBytes <= remaining else { return nil }
        remainingBytes = remaining - content.readableBytes
        return ByteBuffer(bytes: content.readableBytesView)
    }

    /// The bytes that end the body; nil if it is shorter than announced.
    var endOfBody: ByteBuffer? {
        guard let remainingBytes else { return ByteBuffer(staticString: "0\r\n\r\n") }
        return remainingBytes == 0 ? ByteBuffer() : nil
    }
}

/// The HTTP/2 form of a response head that the listener wrote.
struct PlainResponseHead {
    private(set) var fields: [PlainField] = []
    /// Whether the status is 1xx, so that another head follows.
    let isInterim: Bool

    /// A head of this size fits into one frame, even with the longest Huffman codes.
    private static let maxBytes = 4 << 10
    private static let connectionFields: Set = ["connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade"]

    /// Consumes the head at the start of `bytes`. Nil if it is incomplete or too large.
    init?(readingFrom bytes: inout ByteBuffer) {
        var budget = Self.maxBytes
        func readLine(_ bytes: inout ByteBuffer) -> String? {
            let view = bytes.readableBytesView.prefix(max(0, budget))
            guard let end = view.firstIndex(of: UInt8(ascii: "\n")) else { return nil }
            let line = String(decoding: view[..<end].dropLast(), as: UTF8.self)
            bytes.moveReaderIndex(to: end + 1)
            budget -= line.utf8.count + 2
            return line
        }
        guard let statusLine = readLine(&bytes) else { return nil }
        let status = String(statusLine.dropFirst("HTTP/1.1 ".count).prefix(3))
        isInterim = status.first == "1"
        fields = [(":status", status)]
        while true {
            guard let line = readLine(&bytes)?.utf8 else { return nil }
            guard let colon = line.firstIndex(of: UInt8(ascii: ":")) else { return }
            let name = String(decoding: line[..<colon], as: UTF8.self).lowercased()
            let value = String(decoding: line[colon...].dropFirst().drop(while: Token.isBlank), as: UTF8.self)
            if !Self.connectionFields.contains(name) { fields.append((name, value)) }
        }
    }
}
