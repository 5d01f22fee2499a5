import NIOCore
import NIOHPACK
import NIOHTTP2

/// Handling of inbound frames, which the library has validated, and writing of control frames.
extension GRPCConnection {
    func handleFrame(_ frame: HTTP2Frame) {
        if isClosing { return }
        let stream = UInt32(Int(frame.streamID))
        if !hasSettings {
            guard case .settings = frame.payload else { return fail(.protocolError) }
            hasSettings = true
        }
        switch frame.payload {
        case .headers(let block): handleHeaders(stream, block.headers, isEndOfStream: block.endStream)
        case .data(let data):
            // Without a call, the stream was opened after GOAWAY.
            guard let call = latestCall?.id == stream ? latestCall : calls[stream], case .byteBuffer(let content) = data.data
            else {
                return
            }
            let length = content.readableBytes + (data.paddingBytes.map { $0 + 1 } ?? 0)
            handleCallData(content, length: length, isEndOfStream: data.endStream, for: call)
        case .windowUpdate(let increment) where stream == 0:
            sendWindow += increment
            flushSoon()
        case .windowUpdate(let increment):
            guard let call = calls[stream] else { return }
            call.sendWindow += increment
            scheduleSending(for: call)
        case .rstStream: if let call = calls[stream] { cancel(call) }
        case .settings(.settings(let settings)): adjustStreamWindows(settings.filter { $0.parameter == .initialWindowSize })
        // The library acknowledges PING and SETTINGS.
        case .settings(.ack), .ping, .priority, .goAway, .pushPromise, .alternativeService, .origin: break
        }
    }

    /// Applies SETTINGS_INITIAL_WINDOW_SIZE to all open and future streams (RFC 9113 §6.9.2). For each entry, every 64 streams
    /// count as one more overhead frame.
    private func adjustStreamWindows(_ entries: HTTP2Settings) {
        guard let window = entries.last?.value, countOverheadFrame(times: entries.count * (calls.count / 64)) else { return }
        let delta = window - initialStreamWindow
        initialStreamWindow = window
        for call in Array(calls.values) {
            call.sendWindow += delta
            scheduleSending(for: call)
        }
    }

    /// Cancels the call of a stream that the library has reset because of the client's error.
    func handleWrittenReset(_ stream: UInt32) {
        guard !isWritingReset, countOverheadFrame(), let call = calls[stream] else { return }
        cancel(call)
    }

    // MARK: Writing

    func writeFrame(_ stream: UInt32, _ payload: HTTP2Frame.FramePayload) {
        if isClosing { return }
        frames.write(HTTP2Frame(streamID: HTTP2StreamID(Int(stream)), payload: payload))
        if !isFlushing { flushSoon() }
    }

    func writeWindowUpdate(_ stream: UInt32, _ bytes: Int) { writeFrame(stream, .windowUpdate(windowSizeIncrement: bytes)) }

    func writeReset(_ stream: UInt32, _ error: HTTP2ErrorCode) {
        isWritingReset = true
        writeFrame(stream, .rstStream(error))
        isWritingReset = false
    }

    /// Bypasses the library. After its GOAWAY, DATA for a stream that crossed the GOAWAY would close the connection and end the
    /// calls in flight. For a flood it also reports stream 0, so the client would repeat writes that were applied.
    func writeGoAway(_ error: HTTP2ErrorCode, _ text: StaticString) {
        let (type, length) = (UInt32(7), UInt32(8 + text.utf8CodeUnitCount))
        write { out in
            out.writeMultipleIntegers(length << 8 | type, UInt8(0), UInt32(0), lastProcessedStream, UInt32(error.networkCode))
            out.writeStaticString(text)
        }
    }
}
