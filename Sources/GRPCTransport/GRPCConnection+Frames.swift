import NIOCore

/// From bytes to frames.
extension GRPCConnection {
    /// Goes as far as the bytes allow.
    func readFrames() {
        while !isClosing, let head = FrameHead(input) {
            guard head.length <= GRPCLimits.frameBytesMax else { return fail(.frameSize) }
            guard let payload = withInput({ $0.readPayload(of: head) }) else { return }
            take(head, payload)
        }
    }

    private func take(_ head: FrameHead, _ payload: ByteBuffer) {
        if openHead != nil, head.type != FrameType.continuation { return fail(.protocolError) }
        guard hasSettings || head.type == FrameType.settings else { return fail(.protocolError) }
        switch head.type {
        case FrameType.data: takeData(head, payload)
        case FrameType.headers: takeHeaders(head, payload)
        case FrameType.continuation: takeContinuation(head, payload)
        case FrameType.windowUpdate: takeWindowUpdate(head, payload)
        case FrameType.ping: takePing(head, payload)
        case FrameType.reset: takeReset(head, payload)
        case FrameType.settings: takeSettings(head, payload)
        case FrameType.priority:
            guard head.stream != 0 else { return fail(.protocolError) }
            guard payload.readableBytes == 5 else { return fail(.frameSize) }
            _ = countIdleFrame()
        case FrameType.goAway:
            // It opens no more calls; what it says beside is for people.
            guard head.stream == 0 else { return fail(.protocolError) }
            _ = countIdleFrame()
        case FrameType.pushPromise: fail(.protocolError)
        default: _ = countIdleFrame()
        }
    }

    /// Takes off what only fills the frame.
    ///
    /// - Returns: nil when there is more of it than there are bytes.
    private func withoutPadding(_ head: FrameHead, _ payload: ByteBuffer) -> ByteBuffer? {
        guard head.has(FrameFlag.padded) else { return payload }
        var payload = payload
        guard let padding = payload.readInteger(as: UInt8.self), let content = payload.readSlice(length: payload.readableBytes - Int(padding))
        else { return nil }
        return content
    }

    private func takeData(_ head: FrameHead, _ payload: ByteBuffer) {
        guard head.stream != 0, head.stream <= lastStream else { return fail(.protocolError) }
        received += head.length
        if received > GRPCLimits.connectionWindow { return fail(.flowControl) }
        if received >= GRPCLimits.connectionWindow / 2 {
            writeWindowUpdate(0, received)
            received = 0
        }
        guard let content = withoutPadding(head, payload) else { return fail(.protocolError) }
        if head.length == 0, !head.has(FrameFlag.endStream), !countIdleFrame() { return }
        // One that is over: the client did not know yet.
        guard let call = latest?.id == head.stream ? latest : calls[head.stream] else { return }
        take(content, of: head, for: call)
    }

    private func takeHeaders(_ head: FrameHead, _ payload: ByteBuffer) {
        guard head.stream & 1 == 1, var block = withoutPadding(head, payload) else { return fail(.protocolError) }
        if head.has(FrameFlag.priority) {
            guard block.readableBytes >= 5 else { return fail(.frameSize) }
            block.moveReaderIndex(forwardBy: 5)
        }
        if head.has(FrameFlag.endHeaders) { return takeHead(head.stream, head.flags, block) }
        openHead = (head.stream, head.flags, 1, block)
    }

    private func takeContinuation(_ head: FrameHead, _ payload: ByteBuffer) {
        guard var open = openHead, open.stream == head.stream else { return fail(.protocolError) }
        openHead = nil
        open.frames += 1
        guard open.frames <= 16, open.block.readableBytes + payload.readableBytes <= server.limits.headBytesMax else { return fail(.enhanceYourCalm) }
        open.block.writeImmutableBuffer(payload)
        if head.has(FrameFlag.endHeaders) { takeHead(open.stream, open.flags, open.block) } else { openHead = open }
    }

    private func takeWindowUpdate(_ head: FrameHead, _ payload: ByteBuffer) {
        guard payload.readableBytes == 4, let word = payload.getInteger(at: payload.readerIndex, as: UInt32.self) else { return fail(.frameSize) }
        let more = Int(word & 0x7fff_ffff)
        if head.stream == 0 {
            guard more > 0 else { return fail(.protocolError) }
            window += more
            guard window <= Int(Int32.max) else { return fail(.flowControl) }
            return flushSoon()
        }
        guard head.stream <= lastStream else { return fail(.protocolError) }
        guard let call = calls[head.stream] else { return }
        guard more > 0 else { return reset(call, .protocolError) }
        call.window += more
        guard call.window <= Int(Int32.max) else { return reset(call, .flowControl) }
        goOn(with: call)
    }

    /// gRPC's clients ping behind each answer, to measure the line. To acknowledge that by itself costs both sides a packet and a wake-up, as much as the
    /// answer did: so it goes with the next one, if that comes soon.
    private func takePing(_ head: FrameHead, _ payload: ByteBuffer) {
        guard head.stream == 0 else { return fail(.protocolError) }
        guard payload.readableBytes == 8 else { return fail(.frameSize) }
        if head.has(FrameFlag.endStream) { return }
        guard countIdleFrame() else { return }
        writeOwedPing()
        owedPing = payload.getInteger(at: payload.readerIndex)
        if hasAnswered { server.acknowledgeSoon(self) } else { writeOwedPing() }
        hasAnswered = false
        flushSoon()
    }

    func writeOwedPing() {
        guard let ping = owedPing else { return }
        owedPing = nil
        write { out in
            out.writeFrameHead(8, FrameType.ping, FrameFlag.endStream)
            out.writeInteger(ping)
        }
    }

    private func takeReset(_ head: FrameHead, _ payload: ByteBuffer) {
        guard head.stream != 0, head.stream <= lastStream else { return fail(.protocolError) }
        guard payload.readableBytes == 4 else { return fail(.frameSize) }
        guard countIdleFrame() else { return }
        if let call = calls[head.stream] { lose(call) }
    }

    private func takeSettings(_ head: FrameHead, _ payload: ByteBuffer) {
        guard head.stream == 0 else { return fail(.protocolError) }
        hasSettings = true
        if head.has(FrameFlag.endStream) {
            if payload.readableBytes != 0 { fail(.frameSize) }
            return
        }
        guard payload.readableBytes % 6 == 0 else { return fail(.frameSize) }
        guard countIdleFrame() else { return }
        var payload = payload
        var newWindow = callWindow
        while let (name, value) = payload.readMultipleIntegers(as: (UInt16, UInt32).self) {
            switch name {
            case FrameSetting.headerTableSize: heads.limitTable(to: Int(value))
            case FrameSetting.enablePush: if value > 1 { return fail(.protocolError) }
            case FrameSetting.initialWindowSize:
                guard value <= UInt32(Int32.max) else { return fail(.flowControl) }
                newWindow = Int(value)
            case FrameSetting.maxFrameSize:
                guard (16_384...16_777_215).contains(value) else { return fail(.protocolError) }
                // Longer frames than we send anyway would only make other calls wait.
            default: break
            }
        }
        guard changeWindows(by: newWindow - callWindow) else { return }
        write { $0.writeFrameHead(0, FrameType.settings, FrameFlag.endStream) }
        flushSoon()
    }

    /// Of all calls that are open, and of those that come (RFC 9113 §6.9.2). Once for a frame, however often that says it, and with many calls a
    /// frame counts for several.
    ///
    /// - Returns: false when the connection ends with it.
    private func changeWindows(by more: Int) -> Bool {
        if more == 0 { return true }
        callWindow += more
        for (number, call) in Array(calls.values).enumerated() {
            if number % 64 == 63, !countIdleFrame() { return false }
            call.window += more
            guard call.window <= Int(Int32.max) else {
                fail(.flowControl)
                return false
            }
            goOn(with: call)
        }
        return true
    }

    // MARK: Frames of the connection

    func writeSettings() {
        write { out in
            out.writeFrameHead(18, FrameType.settings)
            out.writeMultipleIntegers(FrameSetting.maxConcurrentStreams, UInt32(server.limits.callsMax))
            out.writeMultipleIntegers(FrameSetting.initialWindowSize, UInt32(GRPCLimits.callWindow))
            out.writeMultipleIntegers(FrameSetting.maxHeaderListSize, UInt32(server.limits.headBytesMax))
        }
        writeWindowUpdate(0, GRPCLimits.connectionWindow - 65_535)
    }

    func writeWindowUpdate(_ stream: UInt32, _ bytes: Int) {
        write { out in
            out.writeFrameHead(4, FrameType.windowUpdate, 0, stream)
            out.writeInteger(UInt32(bytes))
        }
        flushSoon()
    }

    func writeReset(_ stream: UInt32, _ error: FrameError) {
        write { out in
            out.writeFrameHead(4, FrameType.reset, 0, stream)
            out.writeInteger(error.rawValue)
        }
        flushSoon()
    }

    func writeGoAway(_ error: FrameError, _ text: StaticString) {
        write { out in
            out.writeFrameHead(8 + text.utf8CodeUnitCount, FrameType.goAway)
            out.writeMultipleIntegers(lastStream, error.rawValue)
            out.writeStaticString(text)
        }
    }
}
