import NIOCore

/// From answers to bytes.
extension HTTPConnection {
    /// What is still to come from this client is not worth reading.
    func endAfterAnswer() {
        isKeepAlive = false
        leavesInput = true
    }

    func respond(
        _ status: HTTPStatus, _ type: HTTPContentType?, body: ByteBuffer, fields: (inout ByteBuffer) -> Void
    ) {
        guard let context else { return }
        if !isHead, body.readableBytes > HTTPServerLimits.smallBytesMax, !account.maySend(body.readableBytes) {
            endAfterAnswer()
            return respond(.serviceUnavailable, .text, body: HTTPConnection.overloadedBody, fields: { _ in })
        }
        var answer = head(status, type, contentLength: status.hasNoBody ? nil : UInt64(body.readableBytes), fields: fields)
        let isInline = !isHead && body.readableBytes <= HTTPServerLimits.inlineBodyBytesMax
        if isInline { answer.writeImmutableBuffer(body) }
        if isHead || isInline, maySendAtOnce(context) {
            sendAtOnce(answer, context)
        } else {
            give(answer, to: context)
            if !isHead, !isInline { give(body, to: context) }
            needsFlush = true
        }
        listener.scratch = answer
        finish()
    }

    /// What a client has sent ahead is answered in one flush, and whatever waits in the channel comes first.
    private func maySendAtOnce(_ context: ChannelHandlerContext) -> Bool {
        !needsFlush && pendingWrites.isEmpty && !(isProcessing && input.readableBytes > 0)
            && isPastChannelPossible(context) && context.channel.isActive
    }

    /// Past the channel, which would cost more than the rest of the answer does.
    private func sendAtOnce(_ answer: ByteBuffer, _ context: ChannelHandlerContext) {
        let sent = StreamSender.send(StreamSender.Piece(descriptor: descriptor, bytes: answer))
        account.recordTransfer(sent)
        guard sent < answer.readableBytes else { return }
        // The rest is the channel's, and so is the error, if there was one.
        var rest = answer
        rest.moveReaderIndex(forwardBy: sent)
        give(rest, to: context)
        needsFlush = true
    }

    private static let overloadedBody = ByteBuffer(string: "503 Service Unavailable: clients have left too many answers unread")

    /// In the listener's scratch buffer, which is to be given back: it is free again as soon as the socket has taken the bytes, so that in the
    /// common case no answer allocates.
    func head(
        _ status: HTTPStatus, _ type: HTTPContentType?, contentLength: UInt64?, fields: (inout ByteBuffer) -> Void
    ) -> ByteBuffer {
        limitSystem(forAnswerOf: contentLength)
        var head = listener.takeScratch()
        let common = commonFields
        head.writeWithOutputRawSpan(minimumWritableBytes: 256 + common.readableBytes) { line in
            line.append(isHTTP10 ? "HTTP/1.0 " : "HTTP/1.1 ")
            if let rest = status.rest {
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

    /// The answer is written: on to the next request, or to the end of the connection.
    func finish() {
        generation &+= 1
        onClose = nil
        onInputClosed = nil
        commonFields = ByteBuffer()
        (streamIsChunked, hasLength) = (false, false)
        releaseRequest()
        if isKeepAlive {
            phase = .head
            deadline = listener.second + listener.limits.idleSecondsMax
            if isProcessing { return }
            if needsFlush { flush() }
            if input.readableBytes > 0 || isReadHeld || isInputClosed { processSoon() }
        } else {
            endAfterSending()
        }
    }

    /// Whoever gives an answer may be in the middle of giving many: the next request of this connection must not reach
    /// the responder from within.
    func processSoon() {
        let connection = NIOLoopBound(self, eventLoop: eventLoop)
        eventLoop.execute { connection.value.process() }
    }

    /// Closes when everything is sent; a client that may still be sending gets time to read its answer first.
    func endAfterSending() {
        phase = .lingering
        deadline = listener.second + listener.limits.writeSecondsMax
        guard let context else { return }
        needsFlush = false
        input = ByteBuffer()
        body = ByteBuffer()
        let lingers = leavesInput && !isInputClosed
        let connection = NIOLoopBound(self, eventLoop: eventLoop)
        let promise = context.eventLoop.makePromise(of: Void.self)
        promise.futureResult.whenComplete { _ in
            let connection = connection.value
            let context = connection.context
            connection.deadline = connection.listener.second + HTTPServerLimits.lingerSeconds
            if lingers { context?.close(mode: .output, promise: nil) } else { context?.close(promise: nil) }
        }
        context.writeAndFlush(wrapOutboundOut(ByteBuffer()), promise: promise)
        noteHeld()
    }
}
