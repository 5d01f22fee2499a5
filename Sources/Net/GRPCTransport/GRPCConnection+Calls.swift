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
        // A few bytes of HPACK can stand for a large header list. A long token, literal or in the table, is no such trick.
        let repeatedBytes = max(0, requestHeaders.bytes - 2 * block.readableBytes - GRPCLimits.headerBytesPerOverheadFrame)
        guard countOverheadFrame(times: repeatedBytes / GRPCLimits.headerBytesPerOverheadFrame) else { return }
        guard stream > lastStream else {
            guard let call = calls[stream] else { return }
            guard isEndOfStream, call.input == .open else { return reset(call, .protocolError) }
            return endInput(of: call)
        }
        lastStream = stream
        // After GOAWAY the client knows that later streams were not processed, and retries them elsewhere.
        if isDraining { return }
        defer { if server.exemptPaths != nil { drain() } }
        if let paths = server.exemptPaths {
            exempt()
            if requestHeaders.isGRPC, !paths.contains(requestHeaders.path) { return }
        }
        lastProcessedStream = stream
        guard !requestHeaders.isMalformed else { return writeReset(stream, .protocolError) }
        guard liveCallCount < server.limits.maxCalls else { return writeReset(stream, .refusedStream) }
        if !requestHeaders.isGRPC, let listener = socket.listener, requestHeaders.bytes <= server.limits.maxHeaderListBytes {
            return beginPlainRequest(stream, requestHeaders, headerDecoder.fields, isEndOfStream: isEndOfStream, for: listener)
        }
        if let (http, status, text) = rejection(of: requestHeaders) { return reject(stream, isEndOfStream, http, status, text) }
        guard let call = admit(stream, requestHeaders, bytes: GRPCLimits.callOverheadBytes + 2 * requestHeaders.keptBytes) else {
            return
        }
        if let timeout = requestHeaders.timeout {
            let deadline = NIODeadline.now() + .nanoseconds(min(timeout, 1 << 60))
            call.deadline = deadline
            callsWithDeadline += 1
            server.scheduleDeadline(deadline)
        }
        server.responder.begin(call)
        if isEndOfStream, !call.isClosed { endInput(of: call) }
    }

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

    /// Returns nil if the stream is beyond its caller's share, and has been rejected.
    func admit(_ stream: UInt32, _ headers: RequestHeaders, bytes: Int) -> GRPCCall? {
        let call = GRPCCall(id: stream, headers: headers, sendWindow: initialStreamWindow, connection: self)
        let user = server.responder.knownUser(of: call)
        call.account.identify(as: user)
        if user != nil { account.identify(as: user) }
        guard call.account.reserve(.call, bytes) else {
            server.budget.recordEviction()
            writeReset(stream, .refusedStream)
            return nil
        }
        calls[stream] = call
        latestCall = call
        return call
    }

    /// Whether the message at the start of `data` may be received and delivered. If not, flow control holds back its rest.
    private func admitMessage(in data: ByteBuffer, length: Int, isCompressed: Bool, for call: GRPCCall) -> Bool {
        var bytes = length
        if data.readableBytes < 5 + length {
            // A client that only announces a message holds nothing.
            if data.readableBytes < server.firstWindow / 2 { return true }
        } else if isCompressed {
            // gzip ends with the original size.
            let size = data.getInteger(at: data.readerIndex + 1 + length, endianness: .little, as: UInt32.self) ?? 0
            bytes = max(length, min(Int(size), server.limits.maxMessageBytes))
        } else if !call.isUnary {
            return true
        }
        return bytes <= GRPCLimits.smallRequestBytes
            || call.account.reserve(.request, bytes * MemoryAccount.requestCopies) { [self] in resumeInput(of: call) }
    }

    /// Ends a call for its memory, with an error after which etcd's clients resume a watch.
    func evict(_ call: GRPCCall) {
        if call.isClosed { return }
        server.budget.recordEviction()
        guard call.hasDeliveredMessage else { return reset(call, .refusedStream) }
        abort(call, 14, "etcdserver: request timed out")
    }

    // MARK: Messages

    func handleCallData(_ content: ByteBuffer, of header: FrameHeader, for call: GRPCCall) {
        guard call.input == .open else { return reset(call, .streamClosed) }
        call.receiveWindow -= header.length
        if call.receiveWindow < -GRPCLimits.streamWindow { return reset(call, .flowControl) }
        // Sending does not make up for not reading.
        if call.unsentBytes == 0, call.plainRequest == nil { call.account.recordTransfer(content.readableBytes) }
        let isEndOfStream = header.has(FrameFlag.endStream)
        // Set before the responder receives the last message, because it may finish the call at once.
        if isEndOfStream { call.input = .ended }
        if let plainRequest = call.plainRequest { plainRequest.receive(content) } else { readMessages(content, for: call) }
        if call.isClosed { return }
        if isEndOfStream { endInput(of: call) } else { replenishWindow(call) }
    }

    /// Lets the client send the rest of an admitted message, and otherwise no more than the first window.
    func replenishWindow(_ call: GRPCCall) {
        guard call.input == .open, !call.isFull, !call.hasUndelivered, !call.account.isWaiting(for: .request) else { return }
        if call.plainRequest?.wantsInput == false || call.hasWholeRequest { return }
        let admitted = call.account[.request] / MemoryAccount.requestCopies
        let bytes = call.plainRequest == nil ? 5 + admitted : min(admitted, GRPCLimits.streamWindow)
        let window = max(server.firstWindow, bytes) - call.partial.readableBytes
        guard 2 * call.receiveWindow <= window, call.receiveWindow < window else { return }
        writeWindowUpdate(call.id, window - call.receiveWindow)
        call.receiveWindow = window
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
        while !call.hasWholeRequest, let (flag, length) = data.getMultipleIntegers(at: data.readerIndex, as: (UInt8, UInt32).self)
        {
            if let (status, text) = rejection(ofMessageFlag: flag, for: call) { return abort(call, status, text) }
            let maxBytes = server.limits.maxMessageBytes
            guard length <= maxBytes else {
                return abort(call, 8, "grpc: received message larger than max (\(length) vs. \(maxBytes))")
            }
            let isAdmitted = admitMessage(in: data, length: Int(length), isCompressed: flag != 0, for: call)
            guard let wire = data.getSlice(at: data.readerIndex + 5, length: Int(length)) else { break }
            guard isAdmitted, let onMessage = call.onMessage, call.inputPauses == 0, call.unsentBytes == 0 || call.isWritable,
                flag != 0 || mayDeliverMessage(of: call), let message = flag == 0 ? wire : decompress(wire, for: call)
            else {
                if call.isClosed { return }
                call.hasUndelivered = true
                break
            }
            data.moveReaderIndex(forwardBy: 5 + Int(length))
            server.receivedBytes &+= UInt64(message.readableBytes)
            // A stream's handler charges what it keeps.
            if !call.isUnary { call.account.release(.request) }
            call.hasDeliveredMessage = true
            onMessage(message)
            if call.isClosed { return }
        }
        if data.readableBytes > 0, !call.hasWholeRequest {
            // The rest of a read buffer, or of a long message, would keep all of that allocated.
            call.partial = isCopied && data.readerIndex == 0 ? data : ByteBuffer(bytes: data.readableBytesView)
        } else if !isCopied {
            return
        }
        let bytes = call.partial.allocatedBytes + (call.inflater?.allocatedBytes ?? 0)
        if !call.account.charge(.input, max(0, bytes - call.account[.request])) { evict(call) }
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
    func abort(_ call: GRPCCall, _ status: Int, _ message: String, orReset error: FrameErrorCode = .internalError) {
        // Trailers cannot follow a partly sent message.
        if call.unsentBytes > 0 { writeReset(call.id, error) } else { writeStatus(of: call, status, message) }
        cancel(call)
    }

    /// Removes a call whose client no longer wants or can receive a response, and schedules `onEnd`.
    func cancel(_ call: GRPCCall) {
        guard !call.isClosed else { return }
        let onEnd = call.onEnd
        remove(call)
        if let onEnd { server.loop.assumeIsolated().execute(onEnd) }
    }

    func remove(_ call: GRPCCall) {
        calls[call.id] = nil
        // A dictionary never shrinks by itself, and only the calls in it are charged.
        if calls.capacity > 512 + 8 * calls.count {
            calls = Dictionary(uniqueKeysWithValues: calls.lazy.map { ($0.key, $0.value) })
        }
        if latestCall === call { latestCall = nil }
        if call.deadline != nil { callsWithDeadline -= 1 }
        call.account.close()
        (call.partial, call.queue, call.unsentBytes) = (ByteBuffer(), SendQueue(), 0)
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
                abort(call, 4, "context deadline exceeded", orReset: .cancel)
            }
        }
        return next
    }
}
