import NIOCore

/// Streamed responses.
extension HTTPConnection {
    func startStream(
        _ status: HTTPStatus, _ type: HTTPContentType?, contentLength: UInt64?, fields: (inout ByteBuffer) -> Void
    ) {
        guard let context else { return }
        // A stream may never end, so it must not hold a reservation.
        account.release(.request)
        if repeatableRequest.take() != nil { account.release(.response) }
        let hasBody = !isHead && !status.hasNoBody
        streamIsChunked = contentLength == nil && hasBody && !isHTTP10 && !isHTTP2
        // Without chunked encoding, only closing the connection ends the body.
        if isHTTP10, contentLength == nil, hasBody { isKeepAlive = false }
        let head = encodeHead(status, type, contentLength: contentLength, fields: fields)
        enqueueWrite(head, to: context)
        listener.scratch = head
        needsFlush = true
        phase = .streaming
        mayHaveUnsentParts = true
        unflushedBytes = 0
        streamHasContentLength = contentLength != nil
        if isInputClosed, !streamHasContentLength { close() }
    }

    /// Adds a chunk to the stream. One event may have thousands of watchers, so a single chunk bypasses the channel and costs
    /// only one system call at the flush. Bursts, and chunks for a full socket, go through the channel.
    func push(_ chunk: StreamChunk) -> Bool {
        guard let context, case .streaming = phase else { return false }
        let bytes = streamIsChunked ? chunk.framed : chunk.payload
        if pendingChunk == nil, !needsFlush, account[.response] == 0, mayWriteDirectly(context) {
            pendingChunk = bytes
            return true
        }
        if let pending = pendingChunk.take() { write(pending, context) }
        if unflushedBytes > listener.limits.maxUnsentStreamBytes {
            // A single burst may exceed the limit, so only bytes that the socket did not accept count.
            flush()
            if pendingWrites.unsentBytes > listener.limits.maxUnsentStreamBytes {
                close()
                return false
            }
            unflushedBytes = pendingWrites.unsentBytes
        }
        write(bytes, context)
        return true
    }

    private func write(_ bytes: ByteBuffer, _ context: ChannelHandlerContext) {
        let isShared = bytes.capacity > MemoryAccount.smallResponseBytes
        let hold = isShared ? account.share(bytes)?.hold : nil
        if isShared, hold == nil { evict() }
        enqueueWrite(bytes, hold: hold, to: context)
        unflushedBytes += bytes.readableBytes
        mayHaveUnsentParts = true
        needsFlush = true
    }

    private func mayWriteDirectly(_ context: ChannelHandlerContext) -> Bool {
        if mayHaveUnsentParts {
            guard currentUnsentBytes == 0 else { return false }
            mayHaveUnsentParts = false
            unflushedBytes = 0
        }
        return canBypassChannel(context)
    }

    /// Direct writes require a plaintext connection with a file descriptor.
    func canBypassChannel(_ context: ChannelHandlerContext) -> Bool {
        if tlsSession != nil || isHTTP2 || isEvicted { return false }
        if descriptor < 0 {
            descriptor = (try? context.pipeline.syncOperations.withUnsafeTransportIfAvailable { (socket: CInt) in socket }) ?? -1
        }
        return descriptor >= 0
    }

    /// Removes and returns the pending chunk. Returns nil for a closed channel, whose file descriptor may have been reused.
    func takePendingChunk() -> FanOutSender.SocketWrite? {
        guard let pending = pendingChunk, let context, context.channel.isActive else { return nil }
        pendingChunk = nil
        return FanOutSender.SocketWrite(descriptor: descriptor, bytes: pending)
    }

    /// Passes the part of a chunk that the socket did not accept to the channel, which also reports any error.
    func handleDirectSend(_ chunk: FanOutSender.SocketWrite, sent: Int) {
        account.recordTransfer(sent)
        guard sent < chunk.bytes.readableBytes, let context else { return }
        var rest = chunk.bytes
        rest.moveReaderIndex(forwardBy: sent)
        write(rest, context)
        flush()
    }

    func send(_ data: [OutputPiece], sent: @escaping @Sendable (Bool) -> Void) {
        guard let context, case .streaming = phase else { return sent(false) }
        var pieces = data
        if streamIsChunked {
            let size = data.reduce(0) { $0 + $1.bytes.readableBytes }
            pieces = [OutputPiece(StreamChunk.header(size: size))] + data + [OutputPiece(ByteBuffer(staticString: "\r\n"))]
        }
        let promise = context.eventLoop.makePromise(of: Void.self)
        promise.futureResult.whenComplete { result in
            if case .success = result { sent(true) } else { sent(false) }
        }
        for (number, piece) in zip(1..., pieces) {
            enqueueWrite(piece.bytes, hold: piece.hold, to: context, promise: number == pieces.count ? promise : nil)
        }
        flush()
    }

    func endStream() {
        guard let context, case .streaming = phase else { return }
        if let pending = pendingChunk.take() { write(pending, context) }
        if streamIsChunked { enqueueWrite(listener.endOfStream, to: context) }
        needsFlush = true
        finishResponse()
    }
}
