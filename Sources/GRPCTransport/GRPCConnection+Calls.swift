import HTTPTransport
import NIOCore

/// From frames to calls.
extension GRPCConnection {
    /// A whole head: of a new call, or what a client says behind its last message.
    func takeHead(_ stream: UInt32, _ flags: UInt8, _ block: ByteBuffer) {
        var head = CallHead()
        do {
            // Also of calls that are over or refused: later heads refer to it.
            try headers.decode(block.readableBytesUInt8Span, into: &head)
        } catch {
            return fail(.compression)
        }
        let isLast = flags & FrameFlag.endStream != 0
        guard stream > lastStream else {
            guard let call = calls[stream] else { return }
            guard isLast, call.input == .open else { return reset(call, .protocolError) }
            return endInput(of: call)
        }
        // The client knows that a later one was not looked at, and begins it anew elsewhere.
        lastStream = stream
        if isDraining { return }
        guard !head.isMalformed else { return writeReset(stream, .protocolError) }
        guard callsAlive < server.limits.callsMax else { return writeReset(stream, .refused) }
        if let (http, status, text) = refusal(of: head) { return refuse(stream, isLast, http, status, text) }
        guard account.mayBuffer(0) else { return refuse(stream, isLast, 200, 8, Self.exhaustedText) }

        let call = GRPCCall(id: stream, head: head, window: callWindow, connection: self)
        calls[stream] = call
        latest = call
        call.chargeState(GRPCLimits.callOverheadBytes + head.bytes)
        if let timeout = head.timeout {
            let deadline = NIODeadline.now() + .nanoseconds(min(timeout, 1 << 60))
            call.deadline = deadline
            timed += 1
            server.expect(deadline)
        }
        server.responder.begin(call)
        if isLast, !call.isOver { endInput(of: call) }
    }

    private static let exhaustedText = "etcdserver: too many requests"

    /// What grpc-go says to requests that are no calls.
    private func refusal(of head: CallHead) -> (http: Int, status: Int, text: String)? {
        if !head.isGRPC { return (415, 3, "invalid gRPC request content-type") }
        if !head.isPost { return (405, 13, "http2Server.operateHeaders parsed a :method field which should be POST") }
        if let timeout = head.timeout, timeout < 0 { return (400, 13, "malformed grpc-timeout") }
        if head.bytes > server.limits.headBytesMax { return (200, 8, "grpc: received header list larger than max") }
        return nil
    }

    private func refuse(_ stream: UInt32, _ isLast: Bool, _ http: Int, _ status: Int, _ text: String) {
        writeOnlyTrailers(stream, status, text, http: http)
        if !isLast { writeReset(stream, .none) }
    }

    // MARK: Room for answers

    func begin(_ call: GRPCCall, _ message: ByteBuffer, _ kind: AnswerKind, _ serve: @escaping (ByteBuffer) -> Void) {
        guard !call.isOver else { return }
        let place = kind.rawValue
        if rooms[place].isThere, rooms[place].waiting.isEmpty {
            rooms[place].begin()
            call.room = place
            return serve(message)
        }
        guard account.mayBuffer(0) else { return abort(call, 8, Self.exhaustedText) }
        // Not the part of a read buffer, which would be kept whole.
        call.kept = ByteBuffer(bytes: message.readableBytesView)
        rooms[place].waiting.append(AnswerRoom.Waiting(call: call, serve: serve))
    }

    /// Not from within what a responder does.
    func beginWaiting() {
        for place in rooms.indices {
            while !isClosing, rooms[place].isThere, let next = rooms[place].waiting.popFirst() {
                if next.call.isOver { continue }
                let message = next.call.kept
                next.call.kept = ByteBuffer()
                rooms[place].begin()
                next.call.room = place
                next.serve(message)
            }
        }
    }

    // MARK: Messages

    func take(_ content: ByteBuffer, of head: FrameHead, for call: GRPCCall) {
        guard call.input == .open else { return reset(call, .streamClosed) }
        call.received += head.length
        account.recordTransfer(head.length)
        if call.received > GRPCLimits.callWindow { return reset(call, .flowControl) }
        let isLast = head.has(FrameFlag.endStream)
        // Before the responder has the last message: it may finish the call at once.
        if isLast { call.input = .ended }
        readMessages(content, for: call)
        if call.isOver { return }
        if isLast { endInput(of: call) } else { letSendMore(call) }
    }

    /// Those of a call that leaves its answers unread have to wait.
    func letSendMore(_ call: GRPCCall) {
        guard call.received >= GRPCLimits.callWindow / 2, call.input == .open, !call.isFull, !call.hasUndelivered else { return }
        writeWindowUpdate(call.id, call.received)
        call.received = 0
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
            // As etcd 3.4; a little that is compressed may become very much.
            if flag != 0 {
                return abort(call, 12, "grpc: Decompressor is not installed for grpc-encoding \"\(call.head.encoding)\"")
            }
            let bytesMax = server.limits.messageBytesMax
            guard length <= bytesMax else {
                return abort(call, 8, "grpc: received message larger than max (\(length) vs. \(bytesMax))")
            }
            guard data.readableBytes >= 5 + Int(length) else { break }
            guard let onMessage = call.onMessage, call.unsentBytes == 0 || call.isWritable else {
                call.hasUndelivered = true
                break
            }
            data.moveReaderIndex(forwardBy: 5)
            guard let message = data.readSlice(length: Int(length)) else { break }
            server.received &+= UInt64(length)
            onMessage(message)
            if call.isOver { return }
        }
        if data.readableBytes > 0 {
            // The rest of a read buffer, or of a long message, would keep all of that allocated.
            call.partial = isCopied && data.readerIndex == 0 ? data : ByteBuffer(bytes: data.readableBytesView)
        } else if !isCopied {
            return
        }
        updateCharge(of: call)
        if data.readableBytes > 0, !account.mayBuffer(0) { abort(call, 8, Self.exhaustedText) }
    }

    /// Delivers the messages that had to wait.
    func resumeInput(of call: GRPCCall) {
        readMessages(ByteBuffer(), for: call)
        if call.isOver || call.hasUndelivered { return }
        if call.input == .ended { tellInputEnd(of: call) } else { letSendMore(call) }
    }

    private func endInput(of call: GRPCCall) {
        call.input = .ended
        if !call.hasUndelivered { tellInputEnd(of: call) }
    }

    func tellInputEnd(of call: GRPCCall) {
        guard !call.isOver, call.input == .ended, let onInputEnd = call.onInputEnd else { return }
        call.input = .told
        onInputEnd()
    }

    // MARK: Ends

    func reset(_ call: GRPCCall, _ error: FrameError) {
        writeReset(call.id, error)
        lose(call)
    }

    /// Ends a call against the responder's will. Unlike `finish` it frees the unsent bytes and tells the responder, which would
    /// otherwise keep the call's watches for ever.
    private func abort(_ call: GRPCCall, _ status: Int, _ message: String) {
        // No status can follow a part of a message.
        if call.unsentBytes > 0 { writeReset(call.id, .enhanceYourCalm) } else { writeEnd(of: call, status, message) }
        lose(call)
    }

    /// The client does not want an answer any more, or cannot get one.
    func lose(_ call: GRPCCall) {
        guard !call.isOver else { return }
        let onEnd = call.onEnd
        remove(call)
        guard let onEnd else { return }
        let bound = NIOLoopBound(onEnd, eventLoop: server.loop)
        server.loop.execute { bound.value() }
    }

    func remove(_ call: GRPCCall) {
        calls[call.id] = nil
        if latest === call { latest = nil }
        if call.deadline != nil { timed -= 1 }
        account.addBuffered(-call.charged.buffered)
        account.addState(-call.charged.state)
        (call.charged, call.unsentBytes) = ((0, 0), 0)
        if let place = call.room {
            rooms[place].end(sent: call.answerBytes)
            if !rooms[place].waiting.isEmpty { flushSoon() }
        }
        (call.partial, call.kept, call.queue) = (ByteBuffer(), ByteBuffer(), SendQueue())
        call.end()
        if isDraining, calls.isEmpty { flushSoon() }
    }

    /// - Returns: the next deadline of the others.
    func endOverdue(_ now: NIODeadline) -> NIODeadline? {
        guard timed > 0 else { return nil }
        var next: NIODeadline?
        for call in Array(calls.values) {
            guard let deadline = call.deadline else { continue }
            if deadline > now {
                next = min(next ?? deadline, deadline)
            } else {
                // Behind the first part of a message no status can come.
                if call.unsentBytes > 0 { writeReset(call.id, .cancel) } else { writeEnd(of: call, 4, "context deadline exceeded") }
                lose(call)
            }
        }
        return next
    }
}
