import NIOCore

/// Handles requests. Called on the listener's event loop, with one request per connection at a time.
package protocol HTTPResponder: AnyObject {
    /// Must produce exactly one response on `exchange`, now or later.
    func respond(to request: HTTPRequest, on exchange: HTTPExchange)
    /// The user whom the head of a request is already known to authenticate, and to whom its body is charged.
    func knownUser(of request: HTTPRequest) -> [UInt8]?
}

extension HTTPResponder {
    package func knownUser(of request: HTTPRequest) -> [UInt8]? { nil }
}

/// A handle for responding to one request.
///
/// Once the response is complete or the connection has closed, all methods do nothing: `generation` distinguishes the requests of
/// a connection. Confined to the listener's event loop.
package struct HTTPExchange {
    let connection: HTTPConnection
    let generation: UInt64

    /// False once the response is complete or the client has disconnected.
    package var isOpen: Bool { connection.generation == generation && connection.isResponding }

    /// Sets header lines, such as CORS, that any response to this request carries. Each line ends in CRLF.
    package func setCommonFields(_ lines: ByteBuffer) {
        if isOpen { connection.commonFields = lines }
    }

    /// Sends a complete response. While memory is short, a large one without a reservation may be discarded: a GET is then
    /// passed to the responder again later, and another request gets a 503.
    ///
    /// - Parameters:
    ///   - type: Nil omits `Content-Type`.
    ///   - body: For a HEAD request, only its length is sent.
    ///   - fields: Writes further field lines, each ending in CRLF, and must not call back into the transport.
    package func respond(
        _ status: HTTPStatus, _ type: HTTPContentType?, body: ByteBuffer = ByteBuffer(),
        fields: (inout ByteBuffer) -> Void = { _ in }
    ) {
        if isOpen { connection.respond(status, type, body: body, fields: fields) }
    }

    /// Like `respond`, and calls `sent` once the socket has accepted the body or never will. It must not call back into the
    /// transport.
    package func respond(_ status: HTTPStatus, _ type: HTTPContentType?, body: ByteBuffer, sent: @escaping () -> Void) {
        if isOpen { connection.respond(status, type, body: body, sent: sent, fields: { _ in }) } else { sent() }
    }

    /// Like `respond`, but closes the connection afterwards, for a request whose remaining input cannot be trusted.
    package func respondAndClose(_ status: HTTPStatus, _ type: HTTPContentType?, body: ByteBuffer) {
        guard isOpen else { return }
        connection.closeAfterResponse()
        connection.respond(status, type, body: body, fields: { _ in })
    }

    /// Starts a streamed response by writing its head. `onClose` fires if the client disconnects before the stream ends.
    ///
    /// - Parameters:
    ///   - type: Nil if `fields` writes the content type.
    ///   - contentLength: The body length, if known. The body must then be written with `send`, not `push`.
    package func startStream(
        _ status: HTTPStatus, _ type: HTTPContentType?, contentLength: UInt64? = nil,
        fields: (inout ByteBuffer) -> Void = { _ in }
    ) {
        if isOpen { connection.startStream(status, type, contentLength: contentLength, fields: fields) }
    }

    /// Adds a chunk to the stream. It is sent with the next `flush` or `endStream`.
    ///
    /// - Returns: False if the client has left too many bytes unread (`HTTPServerLimits.maxUnsentStreamBytes`). The connection is
    ///   then closed, so that the client does not miss data silently.
    @discardableResult
    package func push(_ chunk: StreamChunk) -> Bool {
        isOpen ? connection.push(chunk) : false
    }

    /// Writes and flushes a non-empty part of the body. `sent` receives true once the socket has accepted it, or false if the
    /// connection is closed. Waiting for `sent` before the next part provides backpressure.
    package func send(_ data: ByteBuffer, sent: @escaping @Sendable (Bool) -> Void) { send([OutputPiece(data)], sent: sent) }

    /// The same for a part that consists of several pieces.
    package func send(_ data: [OutputPiece], sent: @escaping @Sendable (Bool) -> Void) {
        if isOpen { connection.send(data, sent: sent) } else { sent(false) }
    }

    package func flush() {
        if isOpen { connection.flush() }
    }

    package func endStream() {
        if isOpen { connection.endStream() }
    }

    /// Closes the connection and discards unsent output.
    package func abort() {
        if isOpen { connection.close() }
    }

    /// Calls `body` once, in a later event-loop tick, if the connection closes before the response is complete.
    package func onClose(_ body: @escaping () -> Void) {
        if isOpen { connection.onClose = body }
    }

    /// Calls `body` once if the client half-closes, or already has, before the response is complete. Most such clients have gone,
    /// though some still read, so work that has not started yet may be skipped.
    package func onInputClosed(_ body: @escaping () -> Void) {
        if isOpen { connection.onInputClosed = body }
        if isOpen, connection.isInputClosed { connection.notifyInputClosed() }
    }

    /// See `onInputClosed`.
    package var isInputClosed: Bool { connection.isInputClosed }

    /// Responder state that persists across the requests of this connection and is released with it.
    package var responderState: AnyObject? {
        get { connection.responderState }
        nonmutating set { if isOpen { connection.responderState = newValue } }
    }

    package var eventLoop: any EventLoop { connection.eventLoop }
}

/// A stream payload with its chunked-encoding framing, built once and sent to any number of clients.
///
/// The size always has eight digits, so the bare payload for HTTP/1.0 clients is a slice at a fixed offset.
package struct StreamChunk {
    private static let prefixBytes = 10
    private static let suffixBytes = 2

    package let framed: ByteBuffer

    /// Wraps the `framed` bytes of an existing chunk.
    package init(framed: ByteBuffer) { self.framed = framed }

    /// - Parameter payload: At most 4 GiB, and not empty: an empty chunk would end the stream.
    package init(_ payload: ByteBuffer, allocator: ByteBufferAllocator) {
        let size = payload.readableBytes
        var framed = allocator.buffer(capacity: size + Self.prefixBytes + Self.suffixBytes)
        framed.writeImmutableBuffer(Self.header(size: size))
        framed.writeImmutableBuffer(payload)
        framed.writeStaticString("\r\n")
        self.framed = framed
    }

    static func header(size: Int) -> ByteBuffer {
        let digits = String(size, radix: 16)
        return ByteBuffer(string: String(repeating: "0", count: max(0, 8 - digits.utf8.count)) + digits + "\r\n")
    }

    var payload: ByteBuffer {
        let length = framed.readableBytes - Self.prefixBytes - Self.suffixBytes
        return framed.getSlice(at: framed.readerIndex + Self.prefixBytes, length: max(0, length)) ?? ByteBuffer()
    }
}
