import HTTPTransport
import NIOCore

/// Decompression of request messages. Responses are never compressed, which gRPC allows.
///
/// A kilobyte of gzip can stand for a megabyte. Decompression therefore proceeds in turns, and the output is charged to the
/// memory budget as it grows.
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
        guard hasTurn(call) else { return nil }
        let maxBytes = server.limits.maxMessageBytes
        let inflater = call.inflater ?? GzipInflater(maxBytes: maxBytes)
        call.inflater = nil
        defer { if server.turnAllowance <= 0 { server.scheduleTurn() } }
        do {
            guard let inflated = try inflater.decompress(message, allowance: &server.turnAllowance) else {
                // It stays first in the queue, so that the connection holds one partial message instead of many.
                (call.inflater, call.isWaitingForTurn) = (inflater, true)
                waitingCalls.prepend(call)
                awaitTurn()
                return nil
            }
            // The size by which it was admitted may have been false.
            if call.account.charge(.request, inflated.readableBytes * MemoryAccount.requestCopies) { return inflated }
            evict(call)
        } catch {
            switch error {
            case .tooLarge: abort(call, 8, "grpc: received message after decompression larger than max \(maxBytes)")
            case .invalid(let reason): abort(call, 13, "grpc: failed to decompress the received message: \(reason)")
            }
        }
        return nil
    }
}
