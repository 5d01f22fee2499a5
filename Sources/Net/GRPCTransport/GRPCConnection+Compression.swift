import HTTPTransport
import NIOCore

/// Decompression of request messages. Responses are never compressed, which gRPC allows.
///
/// A kilobyte of gzip can stand for a megabyte. A connection therefore decompresses `GRPCLimits.inflateBytesPerTurn` and then
/// yields the event loop, and the output is charged to the memory budget as it grows.
extension GRPCConnection {
    /// grpc-go's status for a message whose prefix has this flag; nil if the message can be read.
    func rejection(ofMessageFlag flag: UInt8, for call: GRPCCall) -> (status: Int, text: String)? {
        if flag == 0 { return nil }
        guard flag == 1 else { return (13, "grpc: received unexpected payload format \(flag)") }
        return switch call.headers.encoding {
        case "gzip": nil
        case "", "identity": (13, "grpc: compressed flag set with identity or empty encoding")
        case let other: (12, "grpc: Decompressor is not installed for grpc-encoding \"\(other)\"")
        }
    }

    /// Decompresses the call's next message.
    ///
    /// - Returns: Nil if the call was aborted or has to wait. In the latter case its input is resumed in the next turn.
    func decompress(_ message: ByteBuffer, for call: GRPCCall) -> ByteBuffer? {
        if call.isWaitingToInflate { return nil }
        guard inflateAllowance > 0 else {
            call.isWaitingToInflate = true
            inflatingCalls.append(call)
            return nil
        }
        let maxBytes = server.limits.maxMessageBytes
        let inflater = call.inflater ?? GzipInflater(maxBytes: maxBytes)
        call.inflater = nil
        defer { if inflateAllowance <= 0 { scheduleInflateTurn() } }
        do {
            guard let inflated = try inflater.decompress(message, allowance: &inflateAllowance) else {
                // It stays first in the queue, so that the connection holds one partial message instead of many.
                (call.inflater, call.isWaitingToInflate) = (inflater, true)
                inflatingCalls.prepend(call)
                return nil
            }
            if account.mayBuffer(inflated.readableBytes) { return inflated }
            abort(call, 8, Self.exhaustedMessage)
        } catch {
            switch error {
            case .tooLarge: abort(call, 8, "grpc: received message after decompression larger than max \(maxBytes)")
            case .invalid(let reason): abort(call, 13, "grpc: failed to decompress the received message: \(reason)")
            }
        }
        return nil
    }

    /// Uses a delay, because the event loop runs all immediate tasks before it polls its sockets.
    private func scheduleInflateTurn() {
        let connection = NIOLoopBound(self, eventLoop: server.loop)
        server.loop.scheduleTask(in: .milliseconds(1)) { connection.value.runInflateTurn() }
    }

    private func runInflateTurn() {
        inflateAllowance = GRPCLimits.inflateBytesPerTurn
        while !isClosing, inflateAllowance > 0, let call = inflatingCalls.popFirst() {
            call.isWaitingToInflate = false
            if !call.isClosed { resumeInput(of: call) }
        }
    }
}
