import NIOCore

/// Buffers the messages of a stream until its caller has been authenticated, and then opens the real handler.
final class BufferedRequestStream: RequestStream {
    private let open: () -> any RequestStream
    private let responseStream: any ResponseStream
    private var handler: (any RequestStream)?
    private var messages: [ByteBuffer] = []
    private var bytes = 0
    private var isInputEnded = false
    private var isPaused = false

    /// At either limit, the client has to wait.
    private static let maxMessages = 1000
    private static let maxBytes = 1 << 20
    private static let messageOverheadBytes = 160

    init(_ responseStream: any ResponseStream, _ open: @escaping () -> any RequestStream) {
        self.responseStream = responseStream
        self.open = open
    }

    func begin() {
        let handler = open()
        self.handler = handler
        responseStream.chargeState(-bytes - messages.count * Self.messageOverheadBytes)
        for message in messages { handler.receive(message) }
        messages = []
        if isPaused { responseStream.resumeRequests() }
        if isInputEnded { handler.inputEnded() }
    }

    func receive(_ message: ByteBuffer) {
        if let handler { return handler.receive(message) }
        bytes += message.readableBytes
        responseStream.chargeState(message.readableBytes + Self.messageOverheadBytes)
        // Copy the message: a slice would retain the whole read buffer.
        messages.append(ByteBuffer(bytes: message.readableBytesView))
        guard !isPaused, messages.count >= Self.maxMessages || bytes >= Self.maxBytes else { return }
        isPaused = true
        responseStream.pauseRequests()
    }

    func inputEnded() {
        isInputEnded = true
        handler?.inputEnded()
    }

    func responsesBecameWritable() { handler?.responsesBecameWritable() }
}
