import GoCompat
import NIOCore
import NIOHTTP1

/// A decoded HTTP/1.1 request head, with what it says about the connection and the body.
struct RequestHead {
    let request: HTTPRequest
    let isHTTP10: Bool
    let isKeepAlive: Bool
    private(set) var bodyLength = BodyLength.none
    private(set) var expectsContinue = false

    /// Adds the rules of RFC 9112 that NIOHTTP1 leaves to the server. It has rejected conflicting lengths already.
    init(_ head: HTTPRequestHead, method: String) throws(HTTPRequestError) {
        let fields: HTTPFieldList = head.headers.map { ($0.name, Self.withoutTrailingBlanks($0.value)) }
        request = HTTPRequest(method: method, target: head.uri, fields: fields)
        isHTTP10 = head.version.minor == 0
        // NIOHTTP1 takes `Proxy-Connection` for `Connection`. An HTTP/1.0 proxy that passes it on waits for the close.
        let isFromOldProxy = head.version.minor == 0 && head.headers.contains(name: "proxy-connection")
        isKeepAlive = head.isKeepAlive && !isFromOldProxy
        var hostCount = 0
        for (name, value) in fields {
            if name.equalsIgnoringCase("host") {
                hostCount += 1
            } else if name.equalsIgnoringCase("content-length") {
                guard let length = Int(value) else { throw .malformed }
                if length > 0 { bodyLength = .bytes(length) }
            } else if name.equalsIgnoringCase("transfer-encoding") {
                guard value.equalsIgnoringCase("chunked") else { throw .unsupportedTransferCoding }
                guard !isHTTP10 else { throw .malformed }
                bodyLength = .unknown
            }
        }
        let expectation = request.expectation
        guard expectation != .unsupported else { throw .unsupportedExpectation }
        expectsContinue = expectation == .interimResponse && !isHTTP10
        guard hostCount == 1 || hostCount == 0 && isHTTP10 else { throw .malformed }
    }

    private static func withoutTrailingBlanks(_ value: String) -> String {
        var bytes = value.utf8[...]
        guard let last = bytes.last, Token.isBlank(last) else { return value }
        while let last = bytes.last, Token.isBlank(last) { bytes = bytes.dropLast() }
        return String(decoding: bytes, as: UTF8.self)
    }
}

/// A request head that NIOHTTP1 has rejected, rewritten without the liberties that etcd allows its clients:
///
/// - A line that ends in a bare line feed, as from `printf 'GET /health HTTP/1.0\n\n' | nc`.
/// - Bytes beyond ASCII in the target, as from `curl` with a key in UTF-8. They mean the same as their escapes.
/// - An unknown method, which gets the same 405 as any other that a route lacks.
/// - A repeated `Content-Length` with the same value.
///
/// The result is decoded like any other head, so this cannot change where a request ends.
struct StrictHead {
    /// The client's method. `bytes` has another one.
    let method: String
    private(set) var bytes = ByteBuffer()

    /// Nil if the head does not begin with a method.
    ///
    /// - Throws: `headTooLarge` before it has rewritten more fields than the decoder would accept.
    init?(_ head: ByteBuffer, maxFields: Int) throws(HTTPRequestError) {
        var rest = head
        let space = UInt8(ascii: " ")
        guard let length = rest.readableBytesUInt8Span.firstIndex(space, from: 0),
            let method = rest.readString(length: length),
            method.utf8.allSatisfy(Token.contains), let requestLine = Self.readLine(from: &rest)
        else { return nil }
        self.method = method
        bytes.writeString("GET" + String(escapingNonASCII: requestLine.readableBytesView) + "\r\n")
        var lengthLine: [UInt8]?
        var fieldCount = 0
        while let line = Self.readLine(from: &rest) {
            if line.readableBytes > 0 { fieldCount += 1 }
            guard fieldCount <= maxFields else { throw .headTooLarge }
            if line.readableBytesView.lazy.map(Token.lowercased).starts(with: "content-length:".utf8) {
                let text = line.readableBytesView.map(Token.lowercased)
                if exchange(&lengthLine, with: text) == text { continue }
            }
            bytes.writeImmutableBuffer(line)
            bytes.writeStaticString("\r\n")
        }
    }

    /// Consumes a line, and returns it without its ending.
    private static func readLine(from bytes: inout ByteBuffer) -> ByteBuffer? {
        guard let end = bytes.readableBytesUInt8Span.firstIndex(UInt8(ascii: "\n"), from: 0) else { return nil }
        let hasCarriageReturn = end > 0 && bytes.getInteger(at: bytes.readerIndex + end - 1) == UInt8(ascii: "\r")
        defer { bytes.moveReaderIndex(forwardBy: end + 1) }
        return bytes.getSlice(at: bytes.readerIndex, length: hasCarriageReturn ? end - 1 : end)
    }
}
