import NIOCore

/// Parses one request head (RFC 9112 §2–6) from untrusted input.
///
/// NIOHTTP1 is not used for two reasons. As in etcd, any token is accepted as the method and gets a 405, whereas llhttp rejects
/// unknown methods. And extracting the few needed fields in one pass costs a third of a general parser. All access goes through
/// `Span`, which checks bounds.
struct HeadParser {
    enum Outcome {
        case incomplete
        case parsed(ParsedHead)
        case rejected(HTTPRequestError)
    }

    let maxBytes: Int
    let maxFields: Int
    /// Bytes already searched for the end of the current head, so that a slowly arriving head is not rescanned.
    private var searchedBytes = 0

    init(maxBytes: Int, maxFields: Int) {
        self.maxBytes = maxBytes
        self.maxFields = maxFields
    }

    /// Consumes one complete head from `input`. An incomplete head stays in the buffer.
    mutating func next(from input: inout ByteBuffer) -> Outcome {
        if searchedBytes == 0 {
            skipEmptyLines(&input)
            // No method starts with this byte. It is usually a TLS client, which would otherwise wait until the deadline.
            if let first = input.getInteger(at: input.readerIndex, as: UInt8.self), !Token.contains(first) {
                return .rejected(.malformed)
            }
        }
        guard let length = endOfHead(in: input.readableBytesUInt8Span) else {
            if searchedBytes > maxBytes { return .rejected(.headTooLarge) }
            return .incomplete
        }
        searchedBytes = 0
        if length > maxBytes { return .rejected(.headTooLarge) }
        guard let head = input.readKeptSlice(length: length) else { return .incomplete }
        do throws(HTTPRequestError) {
            var lines = HeadLines(maxFields: maxFields)
            try lines.read(head.readableBytesUInt8Span)
            return .parsed(ParsedHead(head: head, lines: lines))
        } catch {
            return .rejected(error)
        }
    }

    /// A client may send an extra empty line after a body (RFC 9112 §2.2).
    private func skipEmptyLines(_ input: inout ByteBuffer) {
        while let byte = input.getInteger(at: input.readerIndex, as: UInt8.self), byte == 10 || byte == 13 {
            input.moveReaderIndex(forwardBy: 1)
        }
    }

    /// The number of bytes up to and including the empty line.
    private mutating func endOfHead(in bytes: Span<UInt8>) -> Int? {
        var index = searchedBytes
        let count = bytes.count
        while let end = bytes.firstIndex(UInt8(ascii: "\n"), from: index) {
            if end >= 1, bytes[end - 1] == 10 { return end + 1 }
            if end >= 2, bytes[end - 1] == 13, bytes[end - 2] == 10 { return end + 1 }
            index = end + 1
        }
        searchedBytes = count
        return nil
    }
}

/// A reason for the transport to reject a request itself and close the connection.
enum HTTPRequestError: Error {
    case malformed
    case headTooLarge
    /// A transfer coding other than chunked.
    case unsupportedTransferCoding
    case unsupportedVersion
    case unsupportedExpectation
}

/// A parsed request head and the framing of its body.
struct ParsedHead {
    enum BodyLength {
        case none
        case bytes(Int)
        case chunked
    }

    let request: HTTPRequest
    let isHTTP10: Bool
    let body: BodyLength
    let expectsContinue: Bool

    init(head: ByteBuffer, lines: HeadLines) {
        isHTTP10 = lines.minorVersion == 0
        let isKeepAlive = lines.minorVersion == 0 ? lines.wantsKeepAlive && !lines.wantsClose : !lines.wantsClose
        request = HTTPRequest(verb: lines.verb, isKeepAlive: isKeepAlive, head: head, fields: lines.fields)
        if lines.isChunked {
            body = .chunked
        } else if let length = lines.contentLength, length > 0 {
            body = .bytes(length)
        } else {
            body = .none
        }
        expectsContinue = lines.expectsContinue && lines.minorVersion > 0
    }
}
