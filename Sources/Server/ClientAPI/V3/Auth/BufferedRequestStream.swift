import NIOCore

/// Buffers the messages of a stream until its caller has been authenticated, and then opens the real handler.
final class BufferedRequestStream: RequestStream {
    private let open: () -> any RequestStream
    private let responseStream: any ResponseStream
    private var handler: (any RequestStream)?
    private var messages: [ByteBuffer] = []
    private var bytes = 0
    private var isInputEnded = false
    private var hasEnded = false

    private static let maxMessages = 1000
    private static let messageOverheadBytes = 160
    /// A single message may exceed this.
    private static let maxBytes = 1 << 20

    init(_ responseStream: any ResponseStream, _ open: @escaping () -> any RequestStream) {
        self.responseStream = responseStream
        self.open = open
    }

    func begin() {
        // A handler opened after the call has ended would never be closed.
        if hasEnded { return }
        let handler = open()
        self.handler = handler
        responseStream.chargeState(-bytes - messages.count * Self.messageOverheadBytes)
        for message in messages { handler.receive(message) }
        messages = []
        if isInputEnded { handler.inputEnded() }
    }

    func receive(_ message: ByteBuffer) {
        if let handler { return handler.receive(message) }
        if hasEnded { return }
        bytes += message.readableBytes
        guard messages.count < Self.maxMessages, messages.isEmpty || bytes <= Self.maxBytes else {
            hasEnded = true
            messages = []
            return responseStream.finish(.tooManyRequests)
        }
        responseStream.chargeState(message.readableBytes + Self.messageOverheadBytes)
        // Copy the message: a slice would retain the whole read buffer.
        messages.append(ByteBuffer(bytes: message.readableBytesView))
    }

    func inputEnded() {
        isInputEnded = true
        handler?.inputEnded()
    }

    func responsesBecameWritable() { handler?.responsesBecameWritable() }
}
