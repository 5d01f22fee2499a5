import HTTPTransport
import NIOCore
import Primitives

/// Feeds the requests of a JSON stream to its call: in order, a bounded number per event-loop tick, and only while the
/// client reads the responses. Waiting requests are charged to the memory budget. Confined to the event loop.
final class JSONStreamInput {
    private let decoder: JSONRequestDecoder
    private let stream: JSONStream
    /// WebSocket messages, or the rest of a POST body, that are not decoded yet.
    private let texts = WorkQueue<ByteBuffer>()
    private var messages: ArraySlice<ByteBuffer> = []
    /// The charge for `messages`, whose storage is freed only as a whole.
    private var messageBytes = 0
    private var isInputEnded = false
    private var isDecoding = false
    private var isFeeding = false
    private var isFeedScheduled = false

    private static let maxRequestsPerTick = 256

    private var exchange: HTTPExchange { decoder.exchange }

    init(_ decoder: JSONRequestDecoder, _ stream: JSONStream) {
        self.decoder = decoder
        self.stream = stream
        stream.input = self
    }

    /// Adds a WebSocket message.
    func add(text: ByteBuffer) {
        exchange.chargeInput(text.allocatedBytes)
        texts.append(text)
        feed()
    }

    /// Adds all requests of a POST body, and ends the input after them.
    ///
    /// - Parameter rest: The part of the body that is not decoded yet.
    func addAll(_ requests: [ByteBuffer], followedBy rest: ByteBuffer) {
        isInputEnded = true
        putBack(rest)
        enqueue(requests)
    }

    /// Processes as many requests as possible. Also called when the client has read its responses.
    func feed() {
        if isFeeding || isFeedScheduled { return }
        isFeeding = true
        defer { isFeeding = false }
        var steps = 0
        while !stream.hasEnded, !isDecoding, hasWork, !stream.isBacklogged {
            steps += 1
            if steps > Self.maxRequestsPerTick {
                scheduleFeed()
                break
            }
            if let message = messages.popFirst() {
                stream.requestStream?.receive(message)
            } else if let text = texts.popFirst() {
                decode(text)
            }
        }
        if messages.isEmpty { releaseMessages() }
        exchange.setInputPaused(hasWork || isDecoding)
        guard isInputEnded, !hasWork, !isDecoding else { return }
        isInputEnded = false
        stream.requestStream?.inputEnded()
    }

    private var hasWork: Bool { !messages.isEmpty || !texts.isEmpty }

    private func enqueue(_ requests: [ByteBuffer]) {
        releaseMessages()
        messages = requests[...]
        messageBytes = requests.reduce(0) { $0 + $1.allocatedBytes + MemoryLayout<ByteBuffer>.stride }
        exchange.chargeInput(messageBytes)
        feed()
    }

    private func releaseMessages() {
        exchange.chargeInput(-messageBytes)
        messages = []
        messageBytes = 0
    }

    private func putBack(_ text: ByteBuffer) {
        if text.readableBytes == 0 { return }
        exchange.chargeInput(text.allocatedBytes)
        texts.prepend(text)
    }

    private func decode(_ text: ByteBuffer) {
        isDecoding = true
        var rest = text
        let batch = JSONObjects.takeBatch(from: &rest)
        putBack(rest)
        decoder.decode(batch) { [self] decoded in
            isDecoding = false
            exchange.chargeInput(-text.allocatedBytes)
            switch decoded {
            case .success(let requests): enqueue(requests)
            case .failure(let error): stream.abort(error, decoder.caller)
            }
        }
    }

    /// Uses a delay, because the event loop runs all immediate tasks before it polls its sockets.
    private func scheduleFeed() {
        isFeedScheduled = true
        exchange.eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(1)) { [self] in
            isFeedScheduled = false
            feed()
        }
    }
}
