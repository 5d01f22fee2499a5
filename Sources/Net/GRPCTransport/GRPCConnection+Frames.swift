import NIOCore

/// Parsing and handling of inbound HTTP/2 frames, and writing of control frames.
extension GRPCConnection {
    /// Handles all complete frames in `input`.
    func readFrames() {
        while !isClosing, let header = FrameHeader(input) {
            guard header.length <= GRPCLimits.maxFrameBytes else { return fail(.frameSize) }
            guard let payload = withInput({ $0.readPayload(of: header) }) else { return }
            handleFrame(header, payload)
        }
    }

    private func handleFrame(_ header: FrameHeader, _ payload: ByteBuffer) {
        if partialHeaderBlock != nil, header.type != FrameType.continuation { return fail(.protocolError) }
        guard hasSettings || header.type == FrameType.settings else { return fail(.protocolError) }
        switch header.type {
        case FrameType.data: handleData(header, payload)
        case FrameType.headers: handleHeaders(header, payload)
        case FrameType.continuation: handleContinuation(header, payload)
        case FrameType.windowUpdate: handleWindowUpdate(header, payload)
        case FrameType.ping: handlePing(header, payload)
        case FrameType.reset: handleReset(header, payload)
        case FrameType.settings: handleSettings(header, payload)
        case FrameType.priority:
            guard header.stream != 0 else { return fail(.protocolError) }
            guard payload.readableBytes == 5 else { return fail(.frameSize) }
            _ = countOverheadFrame()
        case FrameType.goAway:
            // The client will open no more streams. The debug data is ignored.
            guard header.stream == 0 else { return fail(.protocolError) }
            _ = countOverheadFrame()
        case FrameType.pushPromise: fail(.protocolError)
        default: _ = countOverheadFrame()
        }
    }

    /// Strips the padding from a frame's payload.
    ///
    /// - Returns: Nil if the padding is longer than the payload.
    private func withoutPadding(_ header: FrameHeader, _ payload: ByteBuffer) -> ByteBuffer? {
        guard header.has(FrameFlag.padded) else { return payload }
        var payload = payload
        guard let padding = payload.readInteger(as: UInt8.self) else { return nil }
        return payload.readSlice(length: payload.readableBytes - Int(padding))
    }

    private func handleData(_ header: FrameHeader, _ payload: ByteBuffer) {
        guard header.stream != 0, header.stream <= lastStream else { return fail(.protocolError) }
        receivedBytes += header.length
        if receivedBytes > GRPCLimits.connectionWindow { return fail(.flowControl) }
        if receivedBytes >= GRPCLimits.connectionWindow / 2 {
            writeWindowUpdate(0, receivedBytes)
            receivedBytes = 0
        }
        guard let content = withoutPadding(header, payload) else { return fail(.protocolError) }
        if header.length == 0, !header.has(FrameFlag.endStream), !countOverheadFrame() { return }
        // The call has ended, which the client did not know when it sent the frame.
        guard let call = latestCall?.id == header.stream ? latestCall : calls[header.stream] else { return }
        handleCallData(content, of: header, for: call)
    }

    private func handleHeaders(_ header: FrameHeader, _ payload: ByteBuffer) {
        guard header.stream & 1 == 1, var block = withoutPadding(header, payload) else { return fail(.protocolError) }
        if header.has(FrameFlag.priority) {
            guard block.readableBytes >= 5 else { return fail(.frameSize) }
            block.moveReaderIndex(forwardBy: 5)
        }
        if header.has(FrameFlag.endHeaders) { return handleHeaderBlock(header.stream, header.flags, block) }
        partialHeaderBlock = (header.stream, header.flags, 1, block)
    }

    private func handleContinuation(_ header: FrameHeader, _ payload: ByteBuffer) {
        guard var open = partialHeaderBlock, open.stream == header.stream else { return fail(.protocolError) }
        partialHeaderBlock = nil
        open.frames += 1
        guard open.frames <= 16, open.block.readableBytes + payload.readableBytes <= server.limits.maxHeaderListBytes else {
            return fail(.enhanceYourCalm)
        }
        open.block.writeImmutableBuffer(payload)
        if header.has(FrameFlag.endHeaders) {
            handleHeaderBlock(open.stream, open.flags, open.block)
        } else {
            partialHeaderBlock = open
        }
    }

    private func handleWindowUpdate(_ header: FrameHeader, _ payload: ByteBuffer) {
        guard payload.readableBytes == 4, let word = payload.getInteger(at: payload.readerIndex, as: UInt32.self) else {
            return fail(.frameSize)
        }
        let increment = Int(word & 0x7fff_ffff)
        if header.stream == 0 {
            guard increment > 0 else { return fail(.protocolError) }
            sendWindow += increment
            guard sendWindow <= Int(Int32.max) else { return fail(.flowControl) }
            return flushSoon()
        }
        guard header.stream <= lastStream else { return fail(.protocolError) }
        guard let call = calls[header.stream] else { return }
        guard increment > 0 else { return reset(call, .protocolError) }
        call.sendWindow += increment
        guard call.sendWindow <= Int(Int32.max) else { return reset(call, .flowControl) }
        scheduleSending(for: call)
    }

    private func handlePing(_ header: FrameHeader, _ payload: ByteBuffer) {
        guard header.stream == 0 else { return fail(.protocolError) }
        guard payload.readableBytes == 8 else { return fail(.frameSize) }
        if header.has(FrameFlag.endStream) { return }
        guard countOverheadFrame(), countPing() else { return }
        write { out in
            out.writeFrameHeader(8, FrameType.ping, FrameFlag.endStream)
            out.writeImmutableBuffer(payload)
        }
        flushSoon()
    }

    private func handleReset(_ header: FrameHeader, _ payload: ByteBuffer) {
        guard header.stream != 0, header.stream <= lastStream else { return fail(.protocolError) }
        guard payload.readableBytes == 4 else { return fail(.frameSize) }
        // Only a stream that is reset at once is a "rapid reset" (CVE-2023-44487). A client may cancel any number of others.
        guard header.stream <= settled.stream || countOverheadFrame() else { return }
        if let call = calls[header.stream] { cancel(call) }
    }

    private func handleSettings(_ header: FrameHeader, _ payload: ByteBuffer) {
        guard header.stream == 0 else { return fail(.protocolError) }
        hasSettings = true
        if header.has(FrameFlag.endStream) {
            if payload.readableBytes != 0 { fail(.frameSize) }
            return
        }
        guard payload.readableBytes % 6 == 0 else { return fail(.frameSize) }
        guard countOverheadFrame() else { return }
        var payload = payload
        var newWindow = initialStreamWindow
        while let (name, value) = payload.readMultipleIntegers(as: (UInt16, UInt32).self) {
            switch name {
            case FrameSetting.headerTableSize: headerWriter.limitTable(to: Int(value))
            case FrameSetting.enablePush: if value > 1 { return fail(.protocolError) }
            case FrameSetting.initialWindowSize:
                guard value <= UInt32(Int32.max) else { return fail(.flowControl) }
                newWindow = Int(value)
            case FrameSetting.maxFrameSize:
                guard (16_384...16_777_215).contains(value) else { return fail(.protocolError) }
            // The value is ignored: larger frames would only delay other calls.
            default: break
            }
        }
        guard adjustStreamWindows(by: newWindow - initialStreamWindow) else { return }
        write { $0.writeFrameHeader(0, FrameType.settings, FrameFlag.endStream) }
        flushSoon()
    }

    /// Applies a new SETTINGS_INITIAL_WINDOW_SIZE to all open and future streams (RFC 9113 §6.9.2). It runs once per frame,
    /// however often the frame repeats the setting, and every 64 streams count as one more overhead frame.
    ///
    /// - Returns: False if this caused a connection error.
    private func adjustStreamWindows(by delta: Int) -> Bool {
        if delta == 0 { return true }
        initialStreamWindow += delta
        for (index, call) in Array(calls.values).enumerated() {
            if index % 64 == 63, !countOverheadFrame() { return false }
            call.sendWindow += delta
            guard call.sendWindow <= Int(Int32.max) else {
                fail(.flowControl)
                return false
            }
            scheduleSending(for: call)
        }
        return true
    }

    // MARK: Control frames

    func writeSettings() {
        write { out in
            out.writeFrameHeader(18, FrameType.settings)
            out.writeMultipleIntegers(FrameSetting.maxConcurrentStreams, UInt32(server.limits.maxCalls))
            out.writeMultipleIntegers(FrameSetting.initialWindowSize, UInt32(server.firstWindow))
            out.writeMultipleIntegers(FrameSetting.maxHeaderListSize, UInt32(server.limits.maxHeaderListBytes))
        }
        writeWindowUpdate(0, GRPCLimits.connectionWindow - 65_535)
    }

    func writeWindowUpdate(_ stream: UInt32, _ bytes: Int) {
        write { $0.writeWindowUpdate(bytes, stream: stream) }
        flushSoon()
    }

    func writeReset(_ stream: UInt32, _ error: FrameErrorCode) {
        write { out in
            out.writeFrameHeader(4, FrameType.reset, 0, stream)
            out.writeInteger(error.rawValue)
        }
        flushSoon()
    }

    func writeGoAway(_ error: FrameErrorCode, _ text: StaticString) {
        write { out in
            out.writeFrameHeader(8 + text.utf8CodeUnitCount, FrameType.goAway)
            out.writeMultipleIntegers(lastProcessedStream, error.rawValue)
            out.writeStaticString(text)
        }
    }
}
