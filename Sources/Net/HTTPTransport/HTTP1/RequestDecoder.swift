import NIOCore
import NIOHTTP1
import Primitives

/// A reason for the transport to reject a request itself and close the connection.
enum HTTPRequestError: Error {
    case malformed
    case headTooLarge
    /// A transfer coding other than chunked.
    case unsupportedTransferCoding
    case unsupportedExpectation
}

/// Decodes HTTP/1.1 requests with NIOHTTP1, one request at a time.
///
/// NIOHTTP1's decoder parses all the input that it is given, and ignores what follows a request for an upgrade, such as
/// the `Upgrade: h2c` of Java's client. So each request gets a decoder of its own, and no byte beyond its end.
/// Pipelined requests stay in the connection's buffer, where they are counted, until their turn.
///
/// That decoder passes its results to the next handler of the pipeline, so this handler must follow the connection.
final class RequestDecoder: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart

    enum Part {
        case head(RequestHead)
        case body(ByteBuffer)
        /// Only for a request that has a body.
        case end
    }

    private enum State {
        /// So many bytes are known not to contain the end of the head. A slowly arriving head is not searched again.
        case head(searchedBytes: Int)
        case sizedBody(remainingBytes: Int)
        /// The decoder has seen so many bytes of the input without consuming them, as it does for a part of a trailer.
        case chunkedBody(offeredBytes: Int)
    }

    private let maxHeadBytes: Int
    private var limits = NIOHTTPDecoderLimitConfiguration()
    private var state = State.head(searchedBytes: 0)
    /// Nil between requests.
    private(set) var decoder: HTTPRequestDecoder?
    private let parts = WorkQueue<HTTPServerRequestPart>()
    /// Other events come from the connection, and are for the handlers of an upgraded protocol.
    private var isDecoding = false
    /// The bytes of a chunked body since its last data: a chunk's size and extensions, or the trailers.
    private var framingBytes = 0

    /// The decoder keeps trailers, where the memory budget does not see them.
    private static let maxFramingBytes = 8 << 10
    private static let lineFeed = UInt8(ascii: "\n")
    private static let carriageReturn = UInt8(ascii: "\r")

    init(maxHeadBytes: Int, maxHeadFields: Int) {
        self.maxHeadBytes = maxHeadBytes
        // `StrictHead` can make a target three times as long.
        limits.maxHeaderFieldSize = 3 * min(maxHeadBytes, .max / 3)
        limits.maxHeaderListSize = limits.maxHeaderFieldSize
        limits.maxHeaderFieldCount = maxHeadFields
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isDecoding { parts.append(unwrapInboundIn(data)) } else { context.fireChannelRead(data) }
    }

    /// The decoder throws its errors too.
    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if !isDecoding { context.fireErrorCaught(error) }
    }

    func handlerRemoved(context: ChannelHandlerContext) { endRequest(context) }

    /// Consumes the next part of a request. Returns nil if the input does not have all of it yet.
    ///
    /// - Parameter context: That of the connection.
    func next(from input: inout ByteBuffer, context: ChannelHandlerContext) throws(HTTPRequestError) -> Part? {
        do {
            return try decodePart(from: &input, context)
        } catch {
            // The decoder still has the fields before the error. The memory budget does not see them, and the
            // connection lingers.
            endRequest(context)
            throw error
        }
    }

    private func decodePart(from input: inout ByteBuffer, _ context: ChannelHandlerContext) throws(HTTPRequestError)
        -> Part?
    {
        while true {
            switch parts.popFirst() {
            case .body(let bytes): return .body(bytes)
            case .end:
                endRequest(context)
                return .end
            case .head: throw .malformed
            case nil: break
            }
            switch state {
            case .head(let searchedBytes):
                guard let bytes = try readHead(from: &input, after: searchedBytes) else { return nil }
                return .head(try decodeHead(bytes, context))
            case .sizedBody(let remainingBytes):
                let count = min(remainingBytes, input.readableBytes)
                guard count > 0, var bytes = input.readSlice(length: count) else { return nil }
                state = .sizedBody(remainingBytes: remainingBytes - count)
                if let error = decode(&bytes, context) { throw error }
            case .chunkedBody(let offeredBytes):
                guard input.readableBytes > offeredBytes else { return nil }
                // A chunked body ends with a line feed.
                let end = input.readableBytesUInt8Span.firstIndex(Self.lineFeed, from: offeredBytes)
                let count = end.map { $0 + 1 } ?? input.readableBytes
                guard var bytes = input.getSlice(at: input.readerIndex, length: count) else { return nil }
                if let error = decode(&bytes, context) { throw error }
                framingBytes = parts.isEmpty ? framingBytes + count - offeredBytes : 0
                guard framingBytes <= Self.maxFramingBytes else { throw .malformed }
                input.moveReaderIndex(forwardBy: count - bytes.readableBytes)
                state = .chunkedBody(offeredBytes: bytes.readableBytes)
            }
        }
    }

    /// Consumes the bytes up to and including the first empty line. An incomplete head stays in the buffer.
    private func readHead(from input: inout ByteBuffer, after searchedBytes: Int) throws(HTTPRequestError)
        -> ByteBuffer?
    {
        // A client may send an extra empty line after a body (RFC 9112 §2.2).
        while searchedBytes == 0, let first = input.getInteger(at: input.readerIndex, as: UInt8.self),
            !Token.contains(first)
        {
            // No method starts with another byte. It is usually a TLS client, which would otherwise wait until the
            // deadline.
            guard first == Self.lineFeed || first == Self.carriageReturn else { throw .malformed }
            input.moveReaderIndex(forwardBy: 1)
        }
        let length = Self.endOfHead(in: input.readableBytesUInt8Span, after: searchedBytes)
        guard length ?? input.readableBytes <= maxHeadBytes else { throw .headTooLarge }
        state = .head(searchedBytes: length == nil ? input.readableBytes : 0)
        guard let length else { return nil }
        return input.readSlice(length: length)
    }

    private static func endOfHead(in bytes: Span<UInt8>, after searchedBytes: Int) -> Int? {
        var start = searchedBytes
        while let end = bytes.firstIndex(lineFeed, from: start) {
            if end >= 1, bytes[end - 1] == lineFeed { return end + 1 }
            if end >= 2, bytes[end - 1] == carriageReturn, bytes[end - 2] == lineFeed { return end + 1 }
            start = end + 1
        }
        return nil
    }

    private func decodeHead(_ bytes: ByteBuffer, _ context: ChannelHandlerContext) throws(HTTPRequestError)
        -> RequestHead
    {
        var error = beginRequest(with: bytes, context)
        var method: String?
        if parts.isEmpty, error == .malformed,
            let strict = try StrictHead(bytes, maxFields: limits.maxHeaderFieldCount)
        {
            method = strict.method
            error = beginRequest(with: strict.bytes, context)
        }
        guard case .head(let decoded) = parts.popFirst() else { throw error ?? .malformed }
        // This error comes first, because it is the more precise one.
        let head = try RequestHead(decoded, method: method ?? decoded.method.rawValue)
        if let error { throw error }
        // The decoder ends a CONNECT, and some upgrades, at the head. Their body would become the next request.
        guard head.bodyLength == .none || parts.isEmpty else { throw .malformed }
        switch head.bodyLength {
        case .none: endRequest(context)
        case .bytes(let count): state = .sizedBody(remainingBytes: count)
        case .unknown: state = .chunkedBody(offeredBytes: 0)
        }
        return head
    }

    private func beginRequest(with head: ByteBuffer, _ context: ChannelHandlerContext) -> HTTPRequestError? {
        endRequest(context)
        decoder = HTTPRequestDecoder(limitConfiguration: limits)
        decoder?.decoderAdded(context: context)
        var bytes = head
        return decode(&bytes, context)
    }

    private func endRequest(_ context: ChannelHandlerContext) {
        // Until then, the decoder retains itself.
        decoder.take()?.decoderRemoved(context: context)
        while parts.popFirst() != nil {}
        state = .head(searchedBytes: 0)
    }

    private func decode(_ bytes: inout ByteBuffer, _ context: ChannelHandlerContext) -> HTTPRequestError? {
        isDecoding = true
        defer { isDecoding = false }
        do {
            _ = try decoder?.decode(context: context, buffer: &bytes)
            return nil
        } catch HTTPParserError.headerOverflow {
            return .headTooLarge
        } catch {
            return .malformed
        }
    }
}
