import HTTPTransport
import NIOCore

/// Encoding of responses as HTTP/2 frames, with flow control.
extension GRPCConnection {
    /// Mutates `out` through a local variable. An `inout` access to a class property that spans a call needs a runtime
    /// exclusivity check, and there would be dozens per request.
    @discardableResult
    func write<Value>(_ body: (inout ByteBuffer) -> Value) -> Value {
        var bytes = ByteBuffer()
        swap(&bytes, &out)
        if bytes.capacity == 0 { bytes = server.takeBuffer() }
        defer { out = bytes }
        return body(&bytes)
    }

    func send(_ message: ByteBuffer, followedBy rest: [OutputPiece] = [], for call: GRPCCall) {
        guard !call.isClosed, call.pendingStatus == nil, !isClosing else { return }
        let count = rest.reduce(5 + message.readableBytes) { $0 + $1.bytes.readableBytes }
        server.sentBytes &+= UInt64(clamping: count - 5)
        writeResponseHeaders(of: call)
        if call.unsentBytes == 0, isSocketWritable, count <= min(GRPCLimits.maxFrameBytes, sendWindow, call.sendWindow),
            out.readableBytes < GRPCLimits.writeBytes
        {
            sendWindow -= count
            call.sendWindow -= count
            sentFrames += 1
            write { out in
                out.writeFrameHeader(count, FrameType.data, 0, call.id)
                out.writeMessagePrefix(count - 5)
                out.writeImmutableBuffer(message)
                for piece in rest { out.writeImmutableBuffer(piece.bytes) }
            }
        } else {
            let wasIdle = call.unsentBytes == 0
            var prefix = ByteBufferAllocator().buffer(capacity: 5)
            prefix.writeMessagePrefix(count - 5)
            call.queue.append(prefix)
            call.queue.append(message)
            for piece in rest { call.queue.append(piece.bytes, hold: piece.hold) }
            // An acknowledgement takes the place of its request, and is never withheld.
            let isPaid = wasIdle && message.readableBytes <= GRPCLimits.smallRequestBytes
            guard call.account.charge(.output, call.queue.allocatedBytes) || isPaid else { return evict(call) }
            call.unsentBytes += count
            if call.unsentBytes > GRPCLimits.writeHighWatermark { call.isFull = true }
            scheduleSending(for: call)
        }
        flushSoon()
    }

    /// Fast path for a small unary response: writes headers, message and trailers at once. With the client's HPACK table primed,
    /// the two header blocks take three bytes together.
    func sendUnaryResponse(_ call: GRPCCall, _ message: ByteBuffer) {
        let count = message.readableBytes + 5
        guard !call.isClosed, !isClosing, !call.hasSentHeaders, call.pendingStatus == nil, call.input != .open,
            call.unsentBytes == 0, headerWriter.isFullyIndexed, isSocketWritable,
            count <= min(GRPCLimits.maxFrameBytes, sendWindow, call.sendWindow), out.readableBytes < GRPCLimits.writeBytes
        else {
            send(message, for: call)
            return finish(call, 0, "")
        }
        let id = call.id
        write { buffer in
            buffer.writeWithOutputRawSpan(minimumWritableBytes: 3 * FrameHeader.byteCount + 3 + count) { out in
                out.append(frameHeader: 2, FrameType.headers, FrameFlag.endHeaders, id)
                HPACKWriter.appendIndexedHeaders(to: &out)
                out.append(frameHeader: count, FrameType.data, 0, id)
                out.append(0)
                out.append(bigEndian: UInt32(count - 5))
                message.withUnsafeReadableBytes { out.append(copying: $0) }
                out.append(frameHeader: 1, FrameType.headers, FrameFlag.endHeaders | FrameFlag.endStream, id)
                HPACKWriter.appendIndexedTrailers(to: &out)
            }
        }
        call.hasSentHeaders = true
        server.sentBytes &+= UInt64(count - 5)
        sendWindow -= count
        sentFrames += 3
        remove(call)
        flushSoon()
    }

    func finish(_ call: GRPCCall, _ status: Int, _ message: String) {
        guard !call.isClosed, call.pendingStatus == nil else { return }
        if call.unsentBytes > 0 {
            call.pendingStatus = (status, message)
        } else {
            writeStatus(of: call, status, message)
            remove(call)
        }
    }

    /// Queues the call for `fillOutput` if it has unsent bytes and an open window.
    func scheduleSending(for call: GRPCCall) {
        guard !call.isQueuedForSending, call.unsentBytes > 0, call.sendWindow > 0 else { return }
        call.isQueuedForSending = true
        sendableCalls.append(call)
        flushSoon()
    }

    /// Moves queued data into `out`, round-robin with one frame per call, as far as the flow-control windows allow.
    func fillOutput(until maxBytes: Int) {
        while sendWindow > 0, out.readableBytes < maxBytes, let call = sendableCalls.popFirst() {
            call.isQueuedForSending = false
            if call.isClosed { continue }
            let count = min(call.unsentBytes, maxBytes, GRPCLimits.maxFrameBytes, sendWindow, call.sendWindow)
            if count > 0 { writeData(of: call, count) }
            if call.plainRequest != nil { newlyWritable.append(call) }
            if call.isFull, call.unsentBytes <= GRPCLimits.writeLowWatermark {
                call.isFull = false
                newlyWritable.append(call)
                replenishWindow(call)
            }
            if call.unsentBytes > 0 {
                scheduleSending(for: call)
            } else if let (status, message) = call.pendingStatus {
                writeStatus(of: call, status, message)
                remove(call)
            }
        }
    }

    private func writeData(of call: GRPCCall, _ count: Int) {
        write { $0.writeFrameHeader(count, FrameType.data, 0, call.id) }
        sentFrames += 1
        sendWindow -= count
        call.sendWindow -= count
        call.unsentBytes -= count
        write { call.queue.move(count, to: &$0) }
        // The listener accounts for a plain HTTP response.
        guard call.plainRequest == nil else { return }
        call.account.recordTransfer(count)
        call.account.charge(.output, call.queue.allocatedBytes)
    }

    // MARK: Headers and trailers

    private func writeResponseHeaders(of call: GRPCCall) {
        if call.hasSentHeaders { return }
        call.hasSentHeaders = true
        writeHeaders(call.id, FrameFlag.endHeaders) { writer, out in writer.writeHeaders(into: &out) }
    }

    /// Writes the trailers, which end the stream.
    func writeStatus(of call: GRPCCall, _ status: Int, _ message: String) {
        if call.hasSentHeaders {
            writeHeaders(call.id, FrameFlag.endHeaders | FrameFlag.endStream) { writer, out in
                writer.writeTrailers(status, message, into: &out)
            }
        } else {
            writeTrailersOnly(call.id, status, message, http: 200)
        }
        // Tell the client to stop sending the rest of its request (RFC 9113 §8.1).
        if call.input == .open { writeReset(call.id, .none) }
    }

    func writeTrailersOnly(_ stream: UInt32, _ status: Int, _ message: String, http: Int) {
        writeHeaders(stream, FrameFlag.endHeaders | FrameFlag.endStream) { writer, out in
            writer.writeTrailersOnly(status, message, http: http, into: &out)
        }
    }

    /// Writes the head of a plain HTTP response, which must fit into one frame.
    func writeHead(_ fields: [PlainField], of call: GRPCCall) {
        writeHeaders(call.id, FrameFlag.endHeaders) { writer, out in writer.write(fields, into: &out) }
    }

    /// - Parameter write: Writes a header block, which must fit into one frame.
    private func writeHeaders(_ stream: UInt32, _ flags: UInt8, _ write: (inout HPACKWriter, inout ByteBuffer) -> Void) {
        self.write { out in
            let start = out.writerIndex
            out.writeFrameHeader(0, FrameType.headers, flags, stream)
            write(&headerWriter, &out)
            out.setInteger(UInt32(out.writerIndex - start - FrameHeader.byteCount) << 8 | UInt32(FrameType.headers), at: start)
        }
        sentFrames += 1
        flushSoon()
    }
}
