import NIOCore

/// Response encoding and sending.
extension HTTPConnection {
    /// Closes the connection after this response and discards the client's remaining input.
    func closeAfterResponse() {
        isKeepAlive = false
        hasUnreadInput = true
    }

    func respond(
        _ status: HTTPStatus, _ type: HTTPContentType?, body: ByteBuffer, sent: (() -> Void)? = nil,
        fields: (inout ByteBuffer) -> Void
    ) {
        var sent = sent
        defer { sent?() }
        guard let context else { return }
        if !isHead, body.readableBytes > max(MemoryAccount.smallResponseBytes, account[.response] / 4 * 5) {
            if let repeatableRequest {
                guard reserveResponse(bytes: body.readableBytes, orRepeat: repeatableRequest) else { return }
            } else if !account.charge(.response, body.readableBytes) {
                listener.budget.recordEviction()
                closeAfterResponse()
                return respond(.serviceUnavailable, .text, body: HTTPConnection.overloadedBody, fields: { _ in })
            }
        }
        var response = encodeHead(
            status, type, contentLength: status.hasNoBody ? nil : UInt64(body.readableBytes), fields: fields)
        let isInline = !isHead && body.readableBytes <= HTTPServerLimits.maxInlineBodyBytes
        if isInline { response.writeImmutableBuffer(body) }
        if isHead || isInline, maySendDirectly(context) {
            sendDirectly(response, context)
        } else {
            // A stream's response always waits in a queue, where it would keep the whole scratch buffer allocated.
            enqueueWrite(isHTTP2 ? ByteBuffer(bytes: response.readableBytesView) : response, to: context)
            if !isHead, !isInline {
                let promise = sent.take().map { sent in
                    let promise = context.eventLoop.makePromise(of: Void.self)
                    promise.futureResult.assumeIsolated().whenComplete { _ in sent() }
                    return promise
                }
                enqueueWrite(body, to: context, promise: promise)
            }
            needsFlush = true
        }
        listener.scratch = response
        finishResponse()
    }

    /// Responses to pipelined requests share one flush, and bytes already queued in the channel must be sent first.
    private func maySendDirectly(_ context: ChannelHandlerContext) -> Bool {
        !needsFlush && pendingWrites.isEmpty && !(isProcessing && input.readableBytes > 0)
            && canBypassChannel(context) && context.channel.isActive
    }

    /// Writes straight to the socket. The channel pipeline would cost more than the rest of the response.
    private func sendDirectly(_ response: ByteBuffer, _ context: ChannelHandlerContext) {
        let sent = FanOutSender.send(FanOutSender.SocketWrite(descriptor: descriptor, bytes: response))
        account.recordTransfer(sent)
        guard sent < response.readableBytes else { return }
        // The channel sends the remainder and reports the error, if there was one.
        var rest = response
        rest.moveReaderIndex(forwardBy: sent)
        enqueueWrite(rest, to: context)
        needsFlush = true
    }

    private static let overloadedBody = ByteBuffer(
        string: "503 Service Unavailable: too many unread responses are buffered for clients")

    /// Encodes the response head into the listener's scratch buffer, which the caller must return. The buffer is reusable as soon
    /// as the socket has accepted the bytes, so a response normally allocates nothing.
    func encodeHead(
        _ status: HTTPStatus, _ type: HTTPContentType?, contentLength: UInt64?, fields: (inout ByteBuffer) -> Void
    ) -> ByteBuffer {
        updateNotSentLowWater(forResponseLength: contentLength)
        var head = listener.takeScratch()
        let common = commonFields
        head.writeWithOutputRawSpan(minimumWritableBytes: 256 + common.readableBytes) { line in
            line.append(isHTTP10 ? "HTTP/1.0 " : "HTTP/1.1 ")
            if let rest = status.statusLineSuffix {
                line.append(rest)
            } else {
                line.append(decimal: UInt64(status.code))
                line.append(" Unnamed\r\n")
            }
            common.withUnsafeReadableBytes { line.append(copying: $0) }
            if let type { line.append(type.line) }
        }
        fields(&head)
        let date = listener.dateLine
        head.writeWithOutputRawSpan(minimumWritableBytes: 256) { lines in
            lines.append(date)
            if let contentLength {
                lines.append("Content-Length: ")
                lines.append(decimal: contentLength)
                lines.append("\r\n")
            } else if streamIsChunked {
                lines.append("Transfer-Encoding: chunked\r\n")
            }
            if !isKeepAlive {
                lines.append("Connection: close\r\n")
            } else if isHTTP10 {
                lines.append("Connection: keep-alive\r\n")
            }
            lines.append("\r\n")
        }
        return head
    }

    /// Completes the response, then continues with the next request or closes the connection.
    func finishResponse() {
        generation &+= 1
        isReused = true
        onClose = nil
        onInputClosed = nil
        commonFields = ByteBuffer()
        (streamIsChunked, streamHasContentLength) = (false, false)
        releaseRequest()
        if isKeepAlive {
            phase = .head
            deadline = listener.second + listener.limits.idleTimeoutSeconds
            if input.readableBytes == 0 { lastUse = .now() }
            if isProcessing { return }
            if needsFlush { flush() }
            if input.readableBytes > 0 || isReadDeferred || isInputClosed { processSoon() }
        } else {
            closeAfterFlush()
        }
    }

    /// Defers `process` to a later event-loop tick. The caller may be sending many responses, and the next request of this
    /// connection must not re-enter the responder.
    func processSoon() {
        eventLoop.assumeIsolated().execute(process)
    }

    /// Closes once all output is sent. If the client may still be sending, a lingering close gives it time to read the response.
    func closeAfterFlush() {
        phase = .lingering
        deadline = listener.second + listener.limits.writeTimeoutSeconds
        guard let context else { return }
        needsFlush = false
        input = ByteBuffer()
        body = ByteBuffer()
        let closesOutputOnly = hasUnreadInput && !isInputClosed || isHTTP2
        let promise = context.eventLoop.makePromise(of: Void.self)
        promise.futureResult.assumeIsolated().whenComplete { [self] _ in
            deadline = listener.second + HTTPServerLimits.lingerSeconds
            self.context?.close(mode: closesOutputOnly ? .output : .all, promise: nil)
        }
        context.writeAndFlush(wrapOutboundOut(ByteBuffer()), promise: promise)
        updateMemoryCharge(exactly: isHTTP2)
    }
}
