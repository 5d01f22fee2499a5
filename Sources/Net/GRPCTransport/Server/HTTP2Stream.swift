import HTTPTransport
import NIOCore

/// The protocol on an `HTTP2Stream`: a gRPC call, or a plain HTTP request.
protocol HTTP2StreamHandler: AnyObject {
    /// The bytes that the client may send beyond those that have arrived; 0 makes it wait.
    var wantedWindow: Int { get }

    func receive(_ data: ByteBuffer)
    /// The client has sent all of its request.
    func receiveEnd()
    /// So many bytes of the response have gone to the socket. Never called from within a method of the stream.
    func handleSent(bytes: Int)
    /// The stream has ended. This may be called from within any of its methods, so it must not call the responder.
    ///
    /// - Parameter isComplete: False if the stream was reset, or its connection has closed.
    func handleClose(isComplete: Bool)
    /// Called once a second.
    func tick()
}

/// The server's side of one HTTP/2 stream, with the memory of its call or request. Confined to the event loop.
final class HTTP2Stream {
    private enum State {
        case open
        /// The response is complete, but part of it is still queued.
        case finishing
        case closed
    }

    let id: StreamID
    let connection: HTTP2Connection
    let account: MemoryAccount
    /// Nil once the stream is closed, which ends the cycle of references.
    var handler: (any HTTP2StreamHandler)?
    /// Whether the stream waits for the connection to ask for its `wantedWindow`.
    var isWindowUpdateScheduled = false
    private let queue = SendQueue()
    private var state = State.open

    init(_ id: StreamID, of connection: HTTP2Connection) {
        self.id = id
        self.connection = connection
        account = MemoryAccount(connection.memory)
        connection.liveStreamCount += 1
    }

    deinit { connection.liveStreamCount -= 1 }

    /// Whether more of the response may be sent.
    var isOpen: Bool { state == .open }
    var unsentBytes: Int { queue.unsentBytes }
    /// Whether nothing waits for flow control, not even the empty frame that ends a response.
    var hasSentAll: Bool { queue.unsentBytes == 0 && !connection.session.isSendingData(on: id) }

    func sendHeaders(_ fields: OutgoingHeaders) {
        guard isOpen else { return }
        connection.session.sendHeaders(fields, on: id, endsStream: false)
        connection.handleResponse()
    }

    /// Queues a part of the response, and charges it.
    ///
    /// - Parameter messageBytes: See `SendQueue.append`.
    /// - Returns: False if the memory budget does not tolerate it. The caller must then end the stream.
    func send(_ first: OutputPiece, followedBy rest: some Sequence<OutputPiece>, messageBytes: Int? = nil) -> Bool {
        guard isOpen else { return true }
        let wasIdle = queue.unsentBytes == 0
        queue.append(first, beginningMessageOf: messageBytes)
        for piece in rest { queue.append(piece) }
        // An acknowledgement takes the place of its request, and is never withheld.
        let isPaid = wasIdle && queue.unsentBytes <= GRPCLimits.smallRequestBytes
        guard account.charge(.output, queue.allocatedBytes) || isPaid else {
            // Without a backlog, the stream can still end with a status.
            if wasIdle { queue.removeAll() }
            return false
        }
        connection.session.send(queue, on: id)
        connection.handleResponse()
        return true
    }

    /// Ends the response after the queued bytes.
    func finish(with ending: SendQueue.Ending) {
        guard isOpen else { return }
        state = .finishing
        queue.ending = ending
        connection.session.send(queue, on: id)
        connection.handleResponse()
        if hasSentAll { close(isComplete: true) }
    }

    /// Ends the stream at once, and discards the queued bytes.
    func reset(_ code: HTTP2ErrorCode) {
        guard state != .closed else { return }
        connection.session.reset(id, code)
        connection.flushSoon()
        close(isComplete: false)
    }

    /// Whether more than so many bytes remain queued after the socket has accepted what it can.
    func hasBacklog(beyond bytes: Int) -> Bool {
        if queue.unsentBytes > bytes { connection.writeOutput() }
        return queue.unsentBytes > bytes
    }

    func handleSent(bytes: Int) {
        account.recordTransfer(bytes)
        if state == .finishing, hasSentAll { return close(isComplete: true) }
        account.charge(.output, queue.allocatedBytes)
        handler?.handleSent(bytes: bytes)
    }

    func close(isComplete: Bool) {
        guard state != .closed else { return }
        state = .closed
        queue.removeAll()
        account.close()
        connection.remove(self)
        handler.take()?.handleClose(isComplete: isComplete)
    }
}
