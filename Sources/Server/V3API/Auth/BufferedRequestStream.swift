import APICommon
import NIOCore

/// Holds back the messages of a stream until its caller has been authenticated, and then opens the real handler.
final class BufferedRequestStream: RequestStream {
    private let open: () -> any RequestStream
    private let responseStream: any ResponseStream
    private let caller: Caller
    private var handler: (any RequestStream)?
    private var messages: [ByteBuffer] = []
    private var isInputEnded = false

    init(_ caller: Caller, _ responseStream: any ResponseStream, _ open: @escaping () -> any RequestStream) {
        self.caller = caller
        self.responseStream = responseStream
        self.open = open
    }

    func begin() {
        let handler = open()
        self.handler = handler
        for message in exchange(&messages, with: []) { handler.receive(responseStream.resume(message, of: caller)) }
        if isInputEnded { handler.inputEnded() }
    }

    func receive(_ message: ByteBuffer) {
        if let handler { return handler.receive(message) }
        if let held = responseStream.holdBack(message, of: caller) { messages.append(held) }
    }

    func inputEnded() {
        isInputEnded = true
        handler?.inputEnded()
    }

    func responsesBecameWritable() { handler?.responsesBecameWritable() }
}

extension ResponseStream {
    /// Pauses the requests after one that has to wait. Returns nil, and ends the call, if that is beyond the caller's
    /// share.
    func holdBack(_ message: ByteBuffer, of caller: Caller) -> ByteBuffer? {
        guard caller.keep(message.readableBytes) else {
            abort(.tooManyRequests, caller)
            return nil
        }
        pauseRequests()
        // A slice would retain the whole read buffer.
        return ByteBuffer(bytes: message.readableBytesView)
    }

    /// Undoes `holdBack`.
    func resume(_ message: ByteBuffer, of caller: Caller) -> ByteBuffer {
        caller.drop(message.readableBytes)
        resumeRequests()
        return message
    }

    /// Cancels the call's work, and ends it.
    func abort(_ error: V3Error?, _ caller: Caller) {
        if let error { caller.recordEnd(error) }
        caller.cancel()
        finish(error)
    }
}
