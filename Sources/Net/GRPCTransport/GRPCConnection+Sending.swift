import HTTPTransport
import NIOCore
import NIOHPACK
import NIOHTTP2

/// Sending of responses, with flow control.
///
/// Invariant: the library holds no DATA. It gets only frames that fit both windows, and encodes each at once. Data that it held
/// would be outside the memory budget, and dropping it on a reset would put `sendWindow` out of step.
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

    func send(_ message: ByteBuffer, isFramed: Bool, for call: GRPCCall) {
        guard !call.isClosed, call.pendingStatus == nil, !isClosing else { return }
        let count = message.readableBytes + (isFramed ? 0 : 5)
        call.responseBytes += count
        server.sentBytes &+= UInt64(clamping: count - 5)
        writeResponseHeaders(of: call)
        if call.unsentBytes == 0, isSocketWritable, count <= min(GRPCLimits.maxFrameBytes, sendWindow, call.sendWindow),
            out.readableBytes < GRPCLimits.writeBytes
        {
            writeData(of: call) { data in
                if !isFramed { data.writeMessagePrefix(message.readableBytes) }
                data.writeImmutableBuffer(message)
            }
        } else {
            if !isFramed {
                var prefix = ByteBufferAllocator().buffer(capacity: 5)
                prefix.writeMessagePrefix(message.readableBytes)
                call.queue.append(prefix)
            }
            call.queue.append(message)
            call.unsentBytes += count
            updateCharge(of: call)
            if call.unsentBytes > GRPCLimits.writeHighWatermark { call.isFull = true }
            scheduleSending(for: call)
        }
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
            let count = min(call.unsentBytes, GRPCLimits.maxFrameBytes, sendWindow, call.sendWindow)
            if count > 0 {
                call.unsentBytes -= count
                writeData(of: call) { call.queue.move(count, to: &$0) }
                updateCharge(of: call)
            }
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

    /// - Parameter fill: Writes the payload of one frame, which must fit both windows.
    private func writeData(of call: GRPCCall, _ fill: (inout ByteBuffer) -> Void) {
        var data = server.takeBuffer()
        fill(&data)
        sentFrames += 1
        sendWindow -= data.readableBytes
        call.sendWindow -= data.readableBytes
        account.recordTransfer(data.readableBytes)
        writeFrame(call.id, .data(.init(data: .byteBuffer(data))))
        frames.flush()
        server.recycleBuffer(data)
    }

    // MARK: Headers and trailers

    private func writeResponseHeaders(of call: GRPCCall) {
        if call.hasSentHeaders { return }
        call.hasSentHeaders = true
        writeHeaders(call.id, ResponseHeaders.start, endsStream: false)
    }

    /// Writes the trailers, which end the stream.
    func writeStatus(of call: GRPCCall, _ status: Int, _ message: String) {
        if call.hasSentHeaders {
            writeHeaders(call.id, ResponseHeaders.trailers(status, message), endsStream: true)
        } else {
            writeTrailersOnly(call.id, status, message, http: 200)
        }
        // Tell the client to stop sending the rest of its request (RFC 9113 §8.1).
        if call.input == .open { writeReset(call.id, .noError) }
    }

    func writeTrailersOnly(_ stream: UInt32, _ status: Int, _ message: String, http: Int) {
        writeHeaders(stream, ResponseHeaders.trailersOnly(status, message, http: http), endsStream: true)
    }

    /// Writes the head of a plain HTTP response, which must fit into one frame.
    func writeHead(_ fields: [PlainField], of call: GRPCCall) {
        writeHeaders(call.id, ResponseHeaders.unindexed(fields), endsStream: false)
    }

    /// Ends a plain HTTP response.
    ///
    /// The library would hold even an empty DATA frame while the connection's window is closed, and traps on one if the stream's
    /// window is negative. Empty trailers end the stream in those cases.
    func writeEndOfStream(of call: GRPCCall) {
        guard sendWindow > 0, call.sendWindow >= 0 else { return writeHeaders(call.id, HPACKHeaders(), endsStream: true) }
        writeFrame(call.id, .data(.init(data: .byteBuffer(ByteBuffer()), endStream: true)))
        frames.flush()
    }

    private func writeHeaders(_ stream: UInt32, _ headers: HPACKHeaders, endsStream: Bool) {
        sentFrames += 1
        writeFrame(stream, .headers(.init(headers: headers, endStream: endsStream)))
    }
}

extension ByteBuffer {
    /// Writes the prefix of a gRPC Length-Prefixed-Message: the compressed flag (always 0) and the length.
    fileprivate mutating func writeMessagePrefix(_ length: Int) {
        writeMultipleIntegers(UInt8(0), UInt32(truncatingIfNeeded: length))
    }
}
