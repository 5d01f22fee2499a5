import HTTPTransport
import NIOCore

/// The life cycle of calls: headers, admission, request messages and termination.
extension GRPCConnection {
    /// Handles a complete header block: the request headers of a new call, or the client's trailers.
    func handleHeaderBlock(_ stream: UInt32, _ flags: UInt8, _ block: ByteBuffer) {
        var requestHeaders = RequestHeaders()
        defer { headerDecoder.discardFields() }
        do {
            // Decode even for closed or rejected streams, because the block updates the HPACK dynamic table.
            try headerDecoder.decode(block.readableBytesUInt8Span, into: &requestHeaders)
        } catch {
            return fail(.compression)
        }
        let isEndOfStream = flags & FrameFlag.endStream != 0
        // A few bytes of HPACK can stand for a large header list.
        guard countOverheadFrame(times: requestHeaders.bytes / GRPCLimits.headerBytesPerOverheadFrame) else { return }
        guard stream > lastStream else {
            guard let call = calls[stream] else { return }
            guard isEndOfStream, call.input == .open else { return reset(call, .protocolError) }
            return endInput(of: call)
        }
        lastStream = stream
        // After GOAWAY the client knows that later streams were not processed, and retries them elsewhere.
        if isDraining { return }
        lastProcessedStream = stream
        guard !requestHeaders.isMalformed else { return writeReset(stream, .protocolError) }
        guard liveCallCount < server.limits.maxCalls else { return writeReset(stream, .refusedStream) }
        if !requestHeaders.isGRPC, let listener = socket.listener, requestHeaders.bytes <= server.limits.maxHeaderListBytes {
            return beginPlainRequest(stream, requestHeaders, headerDecoder.fields, isEndOfStream: isEndOfStream, for: listener)
        }
        if let (http, status, text) = rejection(of: requestHeaders) { return reject(stream, isEndOfStream, http, status, text) }
        guard account.mayBuffer(0) else { return reject(stream, isEndOfStream, 200, 8, Self.exhaustedMessage) }

        let call = GRPCCall(id: stream, headers: requestHeaders, sendWindow: initialStreamWindow, connection: self)
        calls[stream] = call
        latestCall = call
        call.chargeState(GRPCLimits.callOverheadBytes + requestHeaders.keptBytes)
        if let timeout = requestHeaders.timeout {
            let deadline = NIODeadline.now() + .nanoseconds(min(timeout, 1 << 60))
            call.deadline = deadline
            callsWithDeadline += 1
            server.scheduleDeadline(deadline)
        }
        server.responder.begin(call)
        if isEndOfStream, !call.isClosed { endInput(of: call) }
    }

    static let exhaustedMessage = "etcdserver: too many requests"

    /// The responses of grpc-go to requests that are not valid gRPC calls.
    private func rejection(of requestHeaders: RequestHeaders) -> (http: Int, status: Int, text: String)? {
        if !requestHeaders.isGRPC { return (415, 3, "invalid gRPC request content-type") }
        if !requestHeaders.isPost { return (405, 13, "http2Server.operateHeaders parsed a :method field which should be POST") }
        if let timeout = requestHeaders.timeout, timeout < 0 { return (400, 13, "malformed grpc-timeout") }
        if requestHeaders.bytes > server.limits.maxHeaderListBytes {
            return (200, 8, "grpc: received header list larger than max")
        }
        return nil
    }

    private func reject(_ stream: UInt32, _ isEndOfStream: Bool, _ http: Int, _ status: Int, _ text: String) {
        writeTrailersOnly(stream, status, text, http: http)
        if !isEndOfStream { writeReset(stream, .none) }
    }

    // MARK: Admission

    func admit(_ call: GRPCCall, _ message: ByteBuffer, _ callClass: CallClass, _ serve: @escaping (ByteBuffer) -> Void) {
        guard !call.isClosed else { return }
        let index = callClass.rawValue
        if limiters[index].hasCapacity(in: server.budget), limiters[index].waiting.isEmpty {
            limiters[index].begin()
            call.limiterIndex = index
            return serve(message)
        }
        guard account.mayBuffer(0) else { return abort(call, 8, Self.exhaustedMessage) }
        // Copy the message, because a slice would keep the whole read buffer allocated.
        call.queuedMessage = ByteBuffer(bytes: message.readableBytesView)
        limiters[index].waiting.append(CallLimiter.QueuedCall(call: call, serve: serve))
    }

    /// Serves queued calls while their limiter has capacity. Must not be called from within the responder.
    func admitQueuedCalls() {
        for index in limiters.indices {
            while !isClosing, limiters[index].hasCapacity(in: server.budget), let next = limiters[index].waiting.popFirst() {
                if next.call.isClosed { continue }
                let message = next.call.queuedMessage
                next.call.queuedMessage = ByteBuffer()
                limiters[index].begin()
                next.call.limiterIndex = index
                next.serve(message)
            }
        }
    }

    // MARK: Messages

    func handleCallData(_ content: ByteBuffer, of header: FrameHeader, for call: GRPCCall) {
        guard call.input == .open else { return reset(call, .streamClosed) }
        call.receivedBytes += header.length
        // Sending does not make up for not reading.
        if sendableCalls.isEmpty { account.recordTransfer(content.readableBytes) }
        if call.unsentBytes == 0 { call.pace.transferredBytes += content.readableBytes }
        if call.unsentBytes == 0 { call.reservation?.pace.transferredBytes += content.readableBytes }
        if call.receivedBytes > GRPCLimits.streamWindow { return reset(call, .flowControl) }
        let isEndOfStream = header.has(FrameFlag.endStream)
        // Set before the responder receives the last message, because it may finish the call at once.
        if isEndOfStream { call.input = .ended }
        if let plainRequest = call.plainRequest { plainRequest.receive(content) } else { readMessages(content, for: call) }
        if call.isClosed { return }
        if isEndOfStream { endInput(of: call) } else { replenishWindow(call) }
    }

    /// Sends WINDOW_UPDATE once half of the stream's window is used, unless the client leaves the call's responses unread.
    func replenishWindow(_ call: GRPCCall) {
        guard call.receivedBytes >= GRPCLimits.streamWindow / 2, call.input == .open, !call.isFull, !call.hasUndelivered else {
            return
        }
        if call.plainRequest?.wantsInput == false || call.reservation?.isWaiting == true { return }
        writeWindowUpdate(call.id, call.receivedBytes)
        call.receivedBytes = 0
    }

    /// Delivers whole messages as long as the client reads its responses; the rest stays in `partial`, within the call's window.
    private func readMessages(_ content: ByteBuffer, for call: GRPCCall) {
        var data = content
        let isCopied = call.partial.readableBytes > 0
        if isCopied {
            call.partial.writeBuffer(&data)
            data = call.partial
            call.partial = ByteBuffer()
        }
        call.hasUndelivered = false
        while let (flag, length) = data.getMultipleIntegers(at: data.readerIndex, as: (UInt8, UInt32).self) {
            if let (status, text) = rejection(ofMessageFlag: flag, for: call) { return abort(call, status, text) }
            let maxBytes = server.limits.maxMessageBytes
            guard length <= maxBytes else {
                return abort(call, 8, "grpc: received message larger than max (\(length) vs. \(maxBytes))")
            }
            guard let wire = data.getSlice(at: data.readerIndex + 5, length: Int(length)) else {
                reserveMessageMemory(bytes: Int(length), for: call)
                break
            }
            guard let onMessage = call.onMessage, call.inputPauses == 0, call.unsentBytes == 0 || call.isWritable,
                flag != 0 || mayDeliverMessage(of: call), let message = flag == 0 ? wire : decompress(wire, for: call)
            else {
                if call.isClosed { return }
                call.hasUndelivered = true
                break
            }
            data.moveReaderIndex(forwardBy: 5 + Int(length))
            server.receivedBytes &+= UInt64(message.readableBytes)
            // A stream may never end, so only a unary call keeps the reservation of its request.
            if call.input == .open, call.unsentBytes == 0 { call.reservation = nil }
            call.hasDeliveredMessage = true
            onMessage(message)
            if call.isClosed { return }
        }
        if data.readableBytes > 0 {
            // The rest of a read buffer, or of a long message, would keep all of that allocated.
            call.partial = isCopied && data.readerIndex == 0 ? data : ByteBuffer(bytes: data.readableBytesView)
        } else if !isCopied {
            return
        }
        updateCharge(of: call)
        if data.readableBytes > 0, !account.mayBuffer(0) { abort(call, 8, Self.exhaustedMessage) }
    }

    /// While memory is short, flow control holds back the rest of a large message until its turn.
    private func reserveMessageMemory(bytes: Int, for call: GRPCCall) {
        guard bytes > GRPCLimits.streamWindow, call.reservation == nil, server.budget.isHalfUsed else { return }
        let address = ClientAddress.text(remoteAddress)
        call.reservation = MemoryReservation(in: server.budget, for: .forRequestBody(bytes: bytes), address: address)
        _ = call.reservation?.grow(to: bytes) { [self] in
            replenishWindow(call)
            flushSoon()
        }
    }

    /// Delivers the messages that had to wait.
    func resumeInput(of call: GRPCCall) {
        readMessages(ByteBuffer(), for: call)
        if call.isClosed || call.hasUndelivered { return }
        if call.input == .ended { notifyInputEnd(of: call) } else { replenishWindow(call) }
    }

    private func endInput(of call: GRPCCall) {
        call.input = .ended
        if !call.hasUndelivered { notifyInputEnd(of: call) }
    }

    func notifyInputEnd(of call: GRPCCall) {
        guard !call.isClosed, call.input == .ended, let onInputEnd = call.onInputEnd else { return }
        call.input = .reported
        onInputEnd()
    }

    // MARK: Termination

    func reset(_ call: GRPCCall, _ error: FrameErrorCode) {
        writeReset(call.id, error)
        cancel(call)
        // A client that provokes resets could otherwise start and cancel calls without limit (CVE-2025-8671).
        if error == .protocolError || error == .flowControl || error == .streamClosed { _ = countOverheadFrame() }
    }

    /// Ends a call on the transport's initiative. Unlike `finish`, it frees the unsent bytes and notifies the responder, which
    /// would otherwise keep the call's watches forever.
    func abort(_ call: GRPCCall, _ status: Int, _ message: String) {
        // Trailers cannot follow a partly sent message.
        if call.unsentBytes > 0 { writeReset(call.id, .enhanceYourCalm) } else { writeStatus(of: call, status, message) }
        cancel(call)
    }

    /// Removes a call whose client no longer wants or can receive a response, and schedules `onEnd`.
    func cancel(_ call: GRPCCall) {
        guard !call.isClosed else { return }
        let onEnd = call.onEnd
        remove(call)
        guard let onEnd else { return }
        let bound = NIOLoopBound(onEnd, eventLoop: server.loop)
        server.loop.execute { bound.value() }
    }

    func remove(_ call: GRPCCall) {
        calls[call.id] = nil
        if latestCall === call { latestCall = nil }
        if call.deadline != nil { callsWithDeadline -= 1 }
        account.addBuffered(-call.charged.buffered)
        account.addState(-call.charged.state)
        (call.charged, call.unsentBytes) = ((0, 0), 0)
        if let index = call.limiterIndex {
            limiters[index].end(sent: call.responseBytes)
            if !limiters[index].waiting.isEmpty { flushSoon() }
        }
        (call.partial, call.queuedMessage, call.queue) = (ByteBuffer(), ByteBuffer(), SendQueue())
        call.inflater = nil
        call.end()
        if isDraining, calls.isEmpty { flushSoon() }
    }

    /// Ends the calls whose deadline has passed.
    ///
    /// - Returns: The earliest deadline of the remaining calls.
    func expireCalls(_ now: NIODeadline) -> NIODeadline? {
        guard callsWithDeadline > 0 else { return nil }
        var next: NIODeadline?
        for call in Array(calls.values) {
            guard let deadline = call.deadline else { continue }
            if deadline > now {
                next = min(next ?? deadline, deadline)
            } else {
                // Trailers cannot follow a partly sent message.
                if call.unsentBytes > 0 {
                    writeReset(call.id, .cancel)
                } else {
                    writeStatus(of: call, 4, "context deadline exceeded")
                }
                cancel(call)
            }
        }
        return next
    }
}
