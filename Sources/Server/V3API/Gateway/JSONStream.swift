import APICommon
import Algorithms
import HTTPTransport
import NIOCore

/// Writes the responses of a streaming call as JSON: as lines in a chunked HTTP response, or one per WebSocket frame.
final class JSONStream: ResponseStream {
    /// The handler of the call's requests.
    var requestStream: (any RequestStream)?
    /// Resumed when the client has read its responses.
    var input: JSONStreamInput?

    private let exchange: HTTPExchange
    private let caller: Caller
    private let json: JSONTranscoder
    /// Nil if the responses are lines of an HTTP response.
    private let socket: WebSocketSession?
    private var hasSentHeaders: Bool
    private(set) var hasEnded = false
    private var pending = ByteBuffer()
    /// Bytes passed to the connection but not yet written to the socket.
    private var unsentBytes = 0
    private var wasFull = false
    /// The calls of `pauseRequests` without a `resumeRequests`.
    private var pauses = 0

    /// Above this, the replica produces no more events and the client's requests wait. The memory budget closes a
    /// stalled client.
    private static let highWatermark = 64 << 10
    /// The memory budget sees responses only once they are flushed, so no more than this is batched.
    private static let maxUnflushedBytes = 16 << 10

    init(_ exchange: HTTPExchange, _ caller: Caller, _ json: JSONTranscoder, socket: WebSocketSession? = nil) {
        self.exchange = exchange
        self.caller = caller
        self.json = json
        self.socket = socket
        hasSentHeaders = socket != nil
    }

    var isWritable: Bool {
        if unsentBytes + pending.readableBytes < Self.highWatermark { return true }
        wasFull = true
        return false
    }

    /// Further requests have to wait, because the handler has paused them or the client has unread responses.
    var isBacklogged: Bool { pauses > 0 || unsentBytes > 0 && !isWritable }

    func pauseRequests() { pauses += 1 }

    func resumeRequests() {
        pauses -= 1
        exchange.eventLoop.assumeIsolated().execute { [self] in input?.feed() }
    }

    var eventFormat: JSONTranscoder? { json }

    func send(_ message: ByteBuffer, events: [OutputPiece]) {
        flush()
        if hasEnded { return }
        caller.recordSent(message)
        begin(.ok)
        // The events are the last field.
        let start = #"{"result":\#(String(buffer: json.encodeResponse(message)).dropLast()),"events":["#
        var pieces =
            [OutputPiece(ByteBuffer(string: start))] + events.interspersed(with: OutputPiece(ByteBuffer(string: ",")))
        pieces.append(OutputPiece(ByteBuffer(string: socket == nil ? "]}}\n" : "]}}")))
        push(pieces)
    }

    func send(_ message: ByteBuffer) {
        if hasEnded { return }
        caller.recordSent(message)
        let text = json.encodeResponse(message)
        pending.writeStaticString("{\"result\":")
        pending.writeImmutableBuffer(text)
        pending.writeStaticString(socket == nil ? "}\n" : "}")
        if socket != nil || unsentBytes + pending.readableBytes > Self.maxUnflushedBytes { flush() }
    }

    func flush() {
        if hasEnded || pending.readableBytes == 0 { return }
        begin(.ok)
        pushPending()
    }

    func finish(_ error: V3Error?) {
        if hasEnded { return }
        caller.recordEnd(error)
        close()
        begin(error?.code.status ?? .ok)
        if let error { pending.writeImmutableBuffer(error.line) }
        if pending.readableBytes > 0 { pushPending() }
        socket?.sendClose()
        exchange.endStream()
    }

    /// Marks the stream as ended and releases its handlers.
    func close() {
        hasEnded = true
        requestStream = nil
        input = nil
        caller.clearCancelHandlers()
        caller.slot = nil
    }

    private func begin(_ status: HTTPStatus) {
        if hasSentHeaders { return }
        hasSentHeaders = true
        exchange.startStream(status, .json)
    }

    private func pushPending() { push([OutputPiece(Swift.exchange(&pending, with: ByteBuffer()))]) }

    /// Sends one HTTP chunk or WebSocket frame.
    private func push(_ pieces: [OutputPiece]) {
        let count = pieces.reduce(0) { $0 + $1.bytes.readableBytes }
        let header = socket == nil ? [] : [OutputPiece(WebSocketSession.textHeader(length: count))]
        unsentBytes += count
        let stream = NIOLoopBound(self, eventLoop: exchange.eventLoop)
        exchange.send(header + pieces) { isSent in if isSent { stream.value.didSend(count) } }
    }

    private func didSend(_ count: Int) {
        unsentBytes -= count
        guard wasFull, unsentBytes < Self.highWatermark / 2 else { return }
        wasFull = false
        // Defer to a later event-loop tick: this may run inside `send`, whose caller is in the middle of a response.
        exchange.eventLoop.assumeIsolated().execute { [self] in
            input?.feed()
            requestStream?.responsesBecameWritable()
        }
    }
}
