import HTTPTransport
import NIOCore

/// From answers to frames.
extension GRPCConnection {
    /// Writes into `out`, which stands by itself meanwhile. Where some access to a property lasts for a call, the program checks each one, every time;
    /// there are dozens a request.
    @discardableResult
    func write<Value>(_ body: (inout ByteBuffer) -> Value) -> Value {
        var bytes = ByteBuffer()
        swap(&bytes, &out)
        if bytes.capacity == 0 { bytes = server.takeBuffer() }
        defer { out = bytes }
        return body(&bytes)
    }

    func send(_ message: ByteBuffer, isFramed: Bool, for call: GRPCCall) {
        guard !call.isOver, call.ending == nil, !isClosing else { return }
        let count = message.readableBytes + (isFramed ? 0 : 5)
        call.answerBytes += count
        server.sent &+= UInt64(clamping: count - 5)
        writeHead(of: call)
        if call.unsentBytes == 0, isTaking, count <= min(GRPCLimits.frameBytesMax, window, call.window), out.readableBytes < GRPCLimits.writeBytes {
            window -= count
            call.window -= count
            account.recordTransfer(count)
            sentFrames += 1
            write { out in
                out.writeFrameHead(count, FrameType.data, 0, call.id)
                if !isFramed { out.writeMessagePrefix(message.readableBytes) }
                out.writeImmutableBuffer(message)
            }
        } else {
            if !isFramed {
                var head = ByteBufferAllocator().buffer(capacity: 5)
                head.writeMessagePrefix(message.readableBytes)
                call.queue.append(head)
            }
            call.queue.append(message)
            call.unsentBytes += count
            updateCharge(of: call)
            if call.unsentBytes > GRPCLimits.unsentBytesMax { call.isFull = true }
            goOn(with: call)
        }
        flushSoon()
    }

    /// A short answer in one piece: its head and its end are three bytes that the client knows, once it has had them.
    func answer(_ call: GRPCCall, _ message: ByteBuffer) {
        let count = message.readableBytes + 5
        guard !call.isOver, !isClosing, !call.hasHead, call.ending == nil, call.input != .open, call.unsentBytes == 0, heads.areKnown, isTaking,
            count <= min(GRPCLimits.frameBytesMax, window, call.window), out.readableBytes < GRPCLimits.writeBytes
        else {
            send(message, isFramed: false, for: call)
            return finish(call, 0, "")
        }
        let id = call.id
        write { buffer in
            buffer.writeWithOutputRawSpan(minimumWritableBytes: 3 * FrameHead.bytes + 3 + count) { out in
                out.append(frameHead: 2, FrameType.headers, FrameFlag.endHeaders, id)
                AnswerHeads.appendKnownHead(to: &out)
                out.append(frameHead: count, FrameType.data, 0, id)
                out.append(0)
                out.append(bigEndian: UInt32(count - 5))
                message.withUnsafeReadableBytes { out.append(copying: $0) }
                out.append(frameHead: 1, FrameType.headers, FrameFlag.endHeaders | FrameFlag.endStream, id)
                AnswerHeads.appendKnownTrailers(to: &out)
            }
        }
        call.hasHead = true
        call.answerBytes += count
        server.sent &+= UInt64(count - 5)
        window -= count
        account.recordTransfer(count)
        sentFrames += 3
        hasAnswered = true
        remove(call)
        flushSoon()
    }

    func finish(_ call: GRPCCall, _ status: Int, _ message: String) {
        guard !call.isOver, call.ending == nil else { return }
        if call.unsentBytes > 0 {
            call.ending = (status, message)
        } else {
            writeEnd(of: call, status, message)
            remove(call)
        }
    }

    /// It has something to send, or room for it.
    func goOn(with call: GRPCCall) {
        guard !call.isWaiting, call.unsentBytes > 0, call.window > 0 else { return }
        call.isWaiting = true
        waiting.append(call)
        flushSoon()
    }

    /// Moves what waits into `out`, a frame of each call in turn, as far as the client's windows go.
    func fill(until bytesMax: Int) {
        while window > 0, out.readableBytes < bytesMax, let call = waiting.popFirst() {
            call.isWaiting = false
            if call.isOver { continue }
            let count = min(call.unsentBytes, GRPCLimits.frameBytesMax, window, call.window)
            if count > 0 { writeData(of: call, count) }
            if call.isFull, call.unsentBytes <= GRPCLimits.writableBytes {
                call.isFull = false
                relieved.append(call)
                letSendMore(call)
            }
            if call.unsentBytes > 0 {
                goOn(with: call)
            } else if let (status, message) = call.ending {
                writeEnd(of: call, status, message)
                remove(call)
            }
        }
    }

    private func writeData(of call: GRPCCall, _ count: Int) {
        write { $0.writeFrameHead(count, FrameType.data, 0, call.id) }
        sentFrames += 1
        window -= count
        call.window -= count
        call.unsentBytes -= count
        account.recordTransfer(count)
        write { call.queue.move(count, to: &$0) }
        updateCharge(of: call)
    }

    // MARK: Heads

    private func writeHead(of call: GRPCCall) {
        if call.hasHead { return }
        call.hasHead = true
        writeHeaders(call.id, FrameFlag.endHeaders) { heads, out in heads.writeHead(into: &out) }
    }

    /// The status, and that nothing follows.
    func writeEnd(of call: GRPCCall, _ status: Int, _ message: String) {
        if call.hasHead {
            writeHeaders(call.id, FrameFlag.endHeaders | FrameFlag.endStream) { heads, out in heads.writeTrailers(status, message, into: &out) }
        } else {
            writeOnlyTrailers(call.id, status, message, http: 200)
        }
        // What it has not sent yet is of no use.
        if call.input == .open { writeReset(call.id, .none) }
    }

    func writeOnlyTrailers(_ stream: UInt32, _ status: Int, _ message: String, http: Int) {
        writeHeaders(stream, FrameFlag.endHeaders | FrameFlag.endStream) { heads, out in
            heads.writeOnlyTrailers(status, message, http: http, into: &out)
        }
    }

    /// - Parameter write: less than a frame.
    private func writeHeaders(_ stream: UInt32, _ flags: UInt8, _ write: (inout AnswerHeads, inout ByteBuffer) -> Void) {
        self.write { out in
            let start = out.writerIndex
            out.writeFrameHead(0, FrameType.headers, flags, stream)
            write(&heads, &out)
            out.setInteger(UInt32(out.writerIndex - start - FrameHead.bytes) << 8 | UInt32(FrameType.headers), at: start)
        }
        sentFrames += 1
        flushSoon()
    }
}
