import HTTPTransport
import NIOCore

/// Decompression of request messages. Responses are never compressed, which gRPC allows.
///
/// A kilobyte of gzip can stand for a megabyte. The server therefore decompresses `GRPCLimits.inflateBytesPerTurn` and then
/// yields the event loop, and the output is charged to the memory budget as it grows. Connections take turns.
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
        guard server.inflateAllowance > 0 else {
            call.isWaitingToInflate = true
            inflatingCalls.append(call)
            awaitInflateTurn()
            return nil
        }
        let maxBytes = server.limits.maxMessageBytes
        let inflater = call.inflater ?? GzipInflater(maxBytes: maxBytes)
        call.inflater = nil
        defer { if server.inflateAllowance <= 0 { server.scheduleInflateTurn() } }
        do {
            guard let inflated = try inflater.decompress(message, allowance: &server.inflateAllowance) else {
                // It stays first in the queue, so that the connection holds one partial message instead of many.
                (call.inflater, call.isWaitingToInflate) = (inflater, true)
                inflatingCalls.prepend(call)
                awaitInflateTurn()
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

    private func awaitInflateTurn() {
        guard !isWaitingToInflate else { return }
        isWaitingToInflate = true
        server.inflatingConnections.append(self)
    }

    fileprivate func takeInflateTurn() {
        isWaitingToInflate = false
        while !isClosing, server.inflateAllowance > 0, let call = nextInflatingCall() {
            call.isWaitingToInflate = false
            if !call.isClosed { resumeInput(of: call) }
        }
        if !isClosing, !inflatingCalls.isEmpty { awaitInflateTurn() }
    }

    /// See `GRPCServer.nextInflatingConnection`.
    @inline(never)
    private func nextInflatingCall() -> GRPCCall? { inflatingCalls.popFirst() }
}

extension GRPCServer {
    /// The event loop polls its sockets only when no task is due. That needs a delay, and one timer for all connections: with
    /// several, one would always be due. The delay starts after the current task, which may still have a message to handle.
    fileprivate func scheduleInflateTurn() {
        let server = NIOLoopBound(self, eventLoop: loop)
        loop.execute { _ = server.value.loop.scheduleTask(in: .milliseconds(1)) { server.value.runInflateTurn() } }
    }

    private func runInflateTurn() {
        inflateAllowance = GRPCLimits.inflateBytesPerTurn
        while let connection = nextInflatingConnection() { connection.takeInflateTurn() }
    }

    /// Not inlined, because Swift 6.3's optimizer would hold the access to the queue for the whole loop of the caller. A connection
    /// that requeues itself would then end the process with an exclusivity violation.
    @inline(never)
    private func nextInflatingConnection() -> GRPCConnection? { inflateAllowance > 0 ? inflatingConnections.popFirst() : nil }
}
