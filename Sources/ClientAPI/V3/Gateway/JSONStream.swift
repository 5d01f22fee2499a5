import HTTPTransport
import NIOCore

/// The answers of a call as lines of JSON: in the chunks of an answer, or each in a frame of a WebSocket.
final class JSONStream: Outlet {
    /// What hears the call.
    var inlet: (any Inlet)?
    /// Resumed when the client has read its responses.
    var input: JSONStreamInput?

    private let exchange: HTTPExchange
    private let caller: V3Caller
    private let json: JSONSpelling
    /// Nil: the responses are lines of an HTTP response.
    private let socket: WebSocketSession?
    private var hasBegun: Bool
    private(set) var hasEnded = false
    private var pending = ByteBuffer()
    /// Bytes given to the connection that the socket has not taken.
    private var unsentBytes = 0
    private var wasFull = false
    private var isRetryScheduled = false

    /// Above the first nothing more is asked of the replica; above the second the client is given up: it asks, and never reads.
    private static let fullBytes = 256 << 10
    private static let unsentBytesMax = 64 << 20
    /// The memory budget sees responses only once they are flushed, so they do not gather beyond this.
    private static let maxUnflushedBytes = 16 << 10

    init(_ exchange: HTTPExchange, _ caller: V3Caller, _ json: JSONSpelling, socket: WebSocketSession? = nil) {
        self.exchange = exchange
        self.caller = caller
        self.json = json
        self.socket = socket
        hasBegun = socket != nil
    }

    var takesMore: Bool {
        guard unsentBytes + pending.readableBytes < Self.fullBytes else {
            wasFull = true
            return false
        }
        if exchange.account.mayStream { return true }
        if isRetryScheduled { return false }
        isRetryScheduled = true
        exchange.account.budget.retryLater { [weak self] in
            self?.isRetryScheduled = false
            self?.resume()
        }
        return false
    }

    /// The client has unread responses, and further requests have to wait.
    var isBacklogged: Bool { unsentBytes > 0 && !takesMore }

    func chargeState(_ bytes: Int) { exchange.chargeState(bytes) }

    func send(_ message: ByteBuffer) {
        if hasEnded { return }
        let text = json.answer(message)
        pending.writeStaticString("{\"result\":")
        pending.writeImmutableBuffer(text)
        pending.writeStaticString(socket == nil ? "}\n" : "}")
        if socket != nil { pushPending() }
        if unsentBytes + pending.readableBytes > Self.maxUnflushedBytes { flush() }
    }

    func flush() {
        if hasEnded { return }
        if socket != nil { return exchange.flush() }
        if pending.readableBytes == 0 { return }
        begin(.ok)
        pushPending()
    }

    func finish(_ error: V3Error?) {
        if hasEnded { return }
        caller.ends(error?.code ?? .ok)
        close()
        begin(error?.code.status ?? .ok)
        if let error { pending.writeImmutableBuffer(error.line) }
        if pending.readableBytes > 0 { pushPending() }
        socket?.sendClose()
        exchange.endStream()
    }

    /// Ends the call from the transport's side: its handler is cancelled first.
    func abort(_ error: V3Error?) {
        if let error { caller.ends(error.code) }
        caller.leave()
        finish(error)
    }

    /// Nobody hears any more.
    func close() {
        hasEnded = true
        (inlet, input) = (nil, nil)
        caller.forget()
    }

    private func begin(_ status: HTTPStatus) {
        if hasBegun { return }
        hasBegun = true
        exchange.startStream(status, .json)
    }

    private func pushPending() {
        let piece = pending
        pending = ByteBuffer()
        let count = piece.readableBytes
        unsentBytes += count
        if unsentBytes > Self.unsentBytesMax, unsentBytes > count { return exchange.abort() }
        let stream = NIOLoopBound(self, eventLoop: exchange.eventLoop)
        if let socket {
            socket.send(text: piece) { stream.value.noteSent(count) }
        } else {
            exchange.send(piece) { isSent in if isSent { stream.value.noteSent(count) } }
        }
    }

    private func noteSent(_ count: Int) {
        unsentBytes -= count
        guard wasFull, unsentBytes < Self.fullBytes / 2 else { return }
        wasFull = false
        // In a later turn: this may be called from within `send`, whose caller is in the middle of a response.
        let stream = NIOLoopBound(self, eventLoop: exchange.eventLoop)
        exchange.eventLoop.execute { stream.value.resume() }
    }

    private func resume() {
        input?.feed()
        inlet?.takesMore()
    }
}
