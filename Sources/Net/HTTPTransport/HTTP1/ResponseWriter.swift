import NIOCore

/// The output of an HTTP/1.1 connection: frames responses (RFC 9112 §4 to §7), and tracks what the socket has not
/// accepted yet.
///
/// Confined to the event loop.
final class ResponseWriter {
    /// Nil once the connection is closed, or takes no more output.
    var context: ChannelHandlerContext?
    /// The version of the request in service, which the response repeats.
    var isHTTP10 = false
    /// Whether something has been written since the last flush.
    private(set) var needsFlush = false
    private(set) var pendingWrites: PendingWrites
    /// Whether the body of the response in progress is sent in chunks.
    private var isChunked = false
    /// Whether `TCP_NOTSENT_LOWAT` limits the kernel's unsent bytes to `maxKernelUnsentBytes`.
    private var isNotSentLowWaterSet = false
    private let tlsWriteBuffer: TLSWriteBuffer?

    private static let lineEnd = ByteBuffer(staticString: "\r\n")
    private static let lastChunk = ByteBuffer(staticString: "0\r\n\r\n")

    init(account: MemoryAccount, tlsWriteBuffer: TLSWriteBuffer?) {
        pendingWrites = PendingWrites(account: account)
        self.tlsWriteBuffer = tlsWriteBuffer
    }

    /// False from the time unsent output exceeds the high watermark until all of it is sent.
    var isWritable: Bool { context.map { $0.channel.isWritable && tlsWriteBuffer?.isWritable ?? true } ?? true }

    // MARK: Responses

    /// Writes a response that has no fields for framing, such as 100 Continue.
    func writeInterim(_ status: HTTPStatus, fields: HTTPFieldList = []) {
        var bytes = encode(status, fields)
        bytes.writeStaticString("\r\n")
        write(OutputPiece(bytes))
    }

    /// - Parameter sent: Called once the socket has accepted a large body or never will, and at once for a small one.
    func write(_ head: ResponseHead, body: ByteBuffer, isKeepAlive: Bool, sent: (() -> Void)?) {
        let isInline = body.readableBytes <= HTTPServerLimits.maxInlineBodyBytes
        var bytes = encode(head, isKeepAlive: isKeepAlive, followedBy: isInline ? body.readableBytes : 0)
        if isInline { bytes.writeImmutableBuffer(body) }
        write(OutputPiece(bytes))
        if isInline {
            sent?()
        } else {
            write(OutputPiece(body), sent: sent.map { sent in { _ in sent() } })
        }
    }

    func startStream(_ head: ResponseHead, isChunked: Bool, isKeepAlive: Bool) {
        self.isChunked = isChunked
        write(OutputPiece(encode(head, isKeepAlive: isKeepAlive, followedBy: 0)))
    }

    /// Writes a part of a streamed body.
    func writeBody(_ data: [OutputPiece], sent: ((Bool) -> Void)?) {
        let pieces = isChunked ? Self.chunk(of: data) : data
        for piece in pieces.dropLast() { write(piece) }
        write(pieces.last ?? OutputPiece(ByteBuffer()), sent: sent)
    }

    func endResponse() {
        if exchange(&isChunked, with: false) { write(OutputPiece(Self.lastChunk)) }
    }

    private static func chunk(of data: [OutputPiece]) -> [OutputPiece] {
        let size = data.reduce(0) { $0 + $1.bytes.readableBytes }
        // An empty chunk would end the body.
        guard size > 0 else { return [] }
        // Each write becomes a record of TLS, so a small chunk is copied into one.
        let isSmall = size <= MemoryAccount.smallResponseBytes
        var bytes = ByteBufferAllocator().buffer(capacity: 20 + (isSmall ? size : 0))
        bytes.writeString(String(size, radix: 16))
        bytes.writeStaticString("\r\n")
        guard isSmall else { return [OutputPiece(bytes)] + data + [OutputPiece(lineEnd)] }
        for piece in data { bytes.writeImmutableBuffer(piece.bytes) }
        bytes.writeStaticString("\r\n")
        return [OutputPiece(bytes)]
    }

    private func encode(_ head: ResponseHead, isKeepAlive: Bool, followedBy bodyBytes: Int) -> ByteBuffer {
        updateNotSentLowWater(forResponseLength: head.contentLength)
        var bytes = encode(head.status, head.fields, followedBy: bodyBytes)
        if let length = head.contentLength {
            bytes.writeStaticString("Content-Length: ")
            bytes.writeDecimal(length)
            bytes.writeStaticString("\r\n")
        } else if isChunked {
            bytes.writeStaticString("Transfer-Encoding: chunked\r\n")
        }
        if !isKeepAlive {
            bytes.writeStaticString("Connection: close\r\n")
        } else if isHTTP10 {
            bytes.writeStaticString("Connection: keep-alive\r\n")
        }
        bytes.writeStaticString("\r\n")
        return bytes
    }

    private func encode(_ status: HTTPStatus, _ fields: HTTPFieldList, followedBy bodyBytes: Int = 0) -> ByteBuffer {
        let fieldBytes = fields.reduce(0) { $0 + $1.name.utf8.count + $1.value.utf8.count + 4 }
        // The rest is for the status line and the fields that frame the body.
        let headBytes = fieldBytes + 128
        var bytes = ByteBufferAllocator().buffer(capacity: headBytes + bodyBytes)
        bytes.writeWithOutputRawSpan(minimumWritableBytes: headBytes) { lines in
            lines.append(isHTTP10 ? "HTTP/1.0 " : "HTTP/1.1 ")
            lines.append(decimal: UInt64(status.code))
            lines.append(" ")
            lines.append(text: status.name)
            lines.append("\r\n")
            for field in fields {
                lines.append(text: field.name)
                lines.append(": ")
                lines.append(text: field.value)
                lines.append("\r\n")
            }
        }
        return bytes
    }

    /// - Parameter length: Nil for a stream, which may fill the kernel's whole send buffer.
    private func updateNotSentLowWater(forResponseLength length: UInt64?) {
        let mustLimit = length.map { $0 > HTTPServerLimits.maxKernelUnsentBytes || isNotSentLowWaterSet } ?? false
        guard mustLimit != isNotSentLowWaterSet else { return }
        isNotSentLowWaterSet = mustLimit
        // Fails for a Unix domain socket. 0 restores the kernel's default.
        try? context?.channel.syncOptions?.setOption(
            .tcpOption(.notSentLowWater), value: mustLimit ? HTTPServerLimits.maxKernelUnsentBytes : 0)
    }

    // MARK: The channel

    /// - Parameter sent: Receives whether the socket has accepted the piece.
    func write(_ piece: OutputPiece, sent: ((Bool) -> Void)? = nil) {
        guard let sent else { return write(piece, promise: nil) }
        guard let promise = context?.eventLoop.makePromise(of: Void.self) else { return sent(false) }
        promise.futureResult.assumeIsolated().whenComplete { result in
            if case .success = result { sent(true) } else { sent(false) }
        }
        write(piece, promise: promise)
    }

    /// Every write to the channel goes through here, so that it is accounted for.
    func write(_ piece: OutputPiece, promise: EventLoopPromise<Void>?) {
        guard let context else {
            promise?.fail(ChannelError.ioOnClosedChannel)
            return
        }
        needsFlush = true
        pendingWrites.append(piece)
        context.write(NIOAny(piece.bytes), promise: promise)
    }

    func flush() {
        needsFlush = false
        context?.flush()
    }

    /// Releases the buffers that the socket has accepted.
    ///
    /// - Parameter exactly: Asks the channel even if it is writable and no backlog is known.
    func updatePendingWrites(exactly: Bool, second: Int) {
        guard !pendingWrites.isEmpty || pendingWrites.unsentBytes > 0,
            exactly || pendingWrites.needsUpdate || !isWritable
        else { return }
        // The query fails only for a closed channel, which counts as zero.
        let buffered = (try? context?.channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0
        pendingWrites.update(unsent: buffered + (tlsWriteBuffer?.queuedBytes ?? 0), second: second)
    }

    /// Takes no more output, and releases all buffers.
    func close(second: Int) {
        context = nil
        pendingWrites.update(unsent: 0, second: second)
    }
}
