import HTTPTransport
import NIOCore

/// Streams that carry plain HTTP requests.
extension GRPCConnection {
    /// - Parameter fields: The same header list as `headers`, which is not malformed.
    func beginPlainRequest(
        _ stream: UInt32, _ headers: RequestHeaders, _ fields: [PlainField], isEndOfStream: Bool, for listener: Listener
    ) {
        exempt()
        guard let request = PlainRequest(fields, hasBody: !isEndOfStream) else { return writeReset(stream, .protocolError) }
        guard let call = admit(stream, headers, bytes: GRPCLimits.plainRequestOverheadBytes + headers.bytes) else { return }
        if isEndOfStream { call.input = .reported }
        burstRequests += 1
        let channel = PlainRequestChannel(call, request)
        call.plainRequest = channel
        channel.start(on: listener, mustYield: burstRequests > GRPCLimits.maxBurstRequests)
    }

    func sendBody(_ bytes: ByteBuffer, for call: GRPCCall) {
        call.queue.append(bytes)
        call.unsentBytes += bytes.readableBytes
        scheduleSending(for: call)
    }

    /// Ends a response whose body is sent.
    func finishPlainResponse(of call: GRPCCall) {
        write { $0.writeFrameHeader(0, FrameType.data, FrameFlag.endStream, call.id) }
        flushSoon()
        // Tell the client to stop sending the rest of its request (RFC 9113 §8.1).
        if call.input == .open { writeReset(call.id, .none) }
        remove(call)
    }
}
