import HTTPTransport
import NIOCore

/// Handles gRPC calls.
package protocol GRPCResponder: AnyObject {
    /// Must lead to exactly one `finish`, now or later, unless `onEnd` fires first.
    func begin(_ call: GRPCCall)
    /// The user whom the headers of a new call are already known to authenticate, and to whom it is charged.
    func knownUser(of call: GRPCCall) -> [UInt8]?
}

extension GRPCResponder {
    package func knownUser(of call: GRPCCall) -> [UInt8]? { nil }
}

/// One gRPC call: request messages, response messages and a status, framed on an HTTP/2 stream.
///
/// Callbacks set in `GRPCResponder.begin` miss no event. After `finish` or `onEnd` only `onSent` fires, and sent
/// messages are discarded. Confined to the connection's event loop. See
/// https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md.
package final class GRPCCall: HTTP2StreamHandler {
    private enum Input {
        case open
        /// The client has half-closed, and `onInputEnd` has not been called yet.
        case ended
        case reported
    }

    private enum Output {
        case beforeHead
        /// The call is full from the time unsent bytes exceed the high watermark until they fall to the low one.
        case messages(isFull: Bool)
        /// The call is over for the responder. Its stream may still have bytes to send.
        case ended
    }

    /// Such as `/etcdserverpb.KV/Put`.
    package let path: String
    /// Whether the call has one request, which stays charged while it is served. Further ones are discarded.
    package var isUnary = false
    /// Receives each message without its length prefix. Messages that arrived earlier are delivered when this is set.
    package var onMessage: ((ByteBuffer) -> Void)? {
        didSet { if hasUndelivered { deliverWaitingInput() } }
    }
    /// Called when the client has half-closed the stream.
    package var onInputEnd: (() -> Void)? {
        didSet { reportInputEnd() }
    }
    /// Called once, in a later event-loop tick, if the call is cancelled, its deadline passes or the connection closes.
    package var onEnd: (() -> Void)?
    /// Called when the call becomes writable after `isWritable` was false.
    package var onWritable: (() -> Void)?

    let stream: HTTP2Stream
    let metadata: CallMetadata
    /// Set by the connection, which counts the calls that have one.
    var deadline: NIODeadline?
    private var input = Input.open
    private var output = Output.beforeHead
    private var onSent: (() -> Void)?
    /// Received bytes that are not delivered: the beginning of a message, or whole messages if `hasUndelivered`.
    private var partial = ByteBuffer()
    /// A whole message waits: there is no `onMessage` yet, the input is paused, the client does not read its responses,
    /// or the call waits for memory.
    private var hasUndelivered = false
    private var hasDeliveredMessage = false
    /// The calls of `pauseInput` without a `resumeInput`.
    private var inputPauses = 0

    private static let prefixBytes = ByteBuffer.messagePrefixBytes
    /// After this error, etcd's clients resume a watch.
    private static let evictionStatus = GRPCStatus(.unavailable, "etcdserver: request timed out")

    init(_ stream: HTTP2Stream, path: String, metadata: CallMetadata) {
        self.stream = stream
        self.path = path
        self.metadata = metadata
    }

    private var server: GRPCServer { stream.connection.server }

    // MARK: For the responder

    package var account: MemoryAccount { stream.account }
    package var eventLoop: any EventLoop { server.loop }
    package var remoteAddress: SocketAddress? { stream.connection.remoteAddress }

    /// The common name of the verified client certificate; empty if there is none or none is required.
    /// Also empty for a call from a web page, which can make a browser present the user's certificate.
    package var commonName: [UInt8] { metadata.isFromWebPage ? [] : stream.connection.socket.commonName }

    /// Responder state shared by all calls of the connection.
    package var responderState: AnyObject? {
        get { stream.connection.responderState }
        set { stream.connection.responderState = newValue }
    }

    package var token: String? { metadata.token }
    package var requiresLeader: Bool { metadata.requiresLeader }
    package var authorization: String? { metadata.authorization }
    package var clientAPIVersion: String? { metadata.clientAPIVersion }

    /// Whether the call has finished or been cancelled.
    package var isClosed: Bool { if case .ended = output { true } else { false } }

    /// False while the client has left many bytes unread.
    package var isWritable: Bool { if case .messages(isFull: true) = output { false } else { true } }

    /// Stops the delivery of messages until a matching `resumeInput`. Flow control then stops the client.
    package func pauseInput() { inputPauses += 1 }

    /// Waiting messages are delivered in a later event-loop tick.
    package func resumeInput() {
        inputPauses -= 1
        guard inputPauses == 0, hasUndelivered else { return }
        eventLoop.assumeIsolated().execute(deliverWaitingInput)
    }

    /// Sends one message, which may consist of several pieces.
    package func send(_ message: ByteBuffer, followedBy rest: [OutputPiece] = []) {
        if isClosed { return }
        if case .beforeHead = output {
            output = .messages(isFull: false)
            stream.sendHeaders(GRPCStatus.head)
        }
        let length = rest.reduce(message.readableBytes) { $0 + $1.bytes.readableBytes }
        server.sentBytes &+= UInt64(length)
        guard stream.send(OutputPiece(message), followedBy: rest, messageBytes: length) else { return evict() }
        if stream.unsentBytes > GRPCLimits.writeHighWatermark { output = .messages(isFull: true) }
    }

    /// Sends the only response message, and finishes with the status OK.
    ///
    /// - Parameter sent: Called once the response has gone to the socket, or is abandoned. It must not call back into
    ///   the transport.
    package func respond(_ message: ByteBuffer, sent: (() -> Void)? = nil) {
        if isClosed { sent?() } else { onSent = sent }
        send(message)
        finish(.ok)
    }

    /// Ends the call with a status, after any queued messages.
    package func finish(_ status: GRPCStatus) {
        if isClosed { return }
        let trailers = trailers(for: status)
        end()
        stream.finish(with: .headers(trailers))
    }

    // MARK: Requests

    private var hasWholeRequest: Bool { isUnary && hasDeliveredMessage }

    /// The rest of an admitted message, and otherwise no more than the first window.
    var wantedWindow: Int {
        guard !isClosed, isWritable, !hasUndelivered, !hasWholeRequest, !account.isWaiting(for: .request) else {
            return 0
        }
        let admittedBytes = Self.prefixBytes + account[.request] / MemoryAccount.requestCopies
        return max(server.firstWindow, admittedBytes) - partial.readableBytes
    }

    func receive(_ data: ByteBuffer) {
        // Sending does not make up for not reading.
        if stream.unsentBytes == 0 { account.recordTransfer(data.readableBytes) }
        if !isClosed { deliverMessages(appending: data) }
    }

    func receiveEnd() {
        input = .ended
        reportInputEnd()
    }

    private func deliverWaitingInput() {
        if isClosed { return }
        deliverMessages(appending: ByteBuffer())
        reportInputEnd()
        if input == .open { stream.connection.updateWindowSoon(of: stream) }
    }

    private func reportInputEnd() {
        guard input == .ended, !hasUndelivered, !isClosed, let onInputEnd else { return }
        input = .reported
        onInputEnd()
    }

    /// Delivers whole messages for as long as it may. The rest stays in `partial`, within the stream's window.
    private func deliverMessages(appending received: ByteBuffer) {
        let wasBuffered = partial.readableBytes > 0
        if wasBuffered { partial.writeImmutableBuffer(received) }
        var data = wasBuffered ? exchange(&partial, with: ByteBuffer()) : received
        hasUndelivered = false
        do {
            while !isClosed, !hasWholeRequest, let message = try readMessage(from: &data) {
                server.receivedBytes &+= UInt64(message.readableBytes)
                // A stream's handler charges what it keeps.
                if !isUnary { account.release(.request) }
                hasDeliveredMessage = true
                let handler = onMessage
                handler?(message)
            }
        } catch {
            return abort(error)
        }
        if isClosed { return }
        if data.readableBytes > 0, !hasWholeRequest {
            // The rest of a read buffer, or of a long message, would keep all of that allocated.
            partial = wasBuffered && data.readerIndex == 0 ? data : ByteBuffer(bytes: data.readableBytesView)
        }
        if !account.charge(.input, max(0, partial.allocatedBytes - account[.request])) { evict() }
    }

    /// Consumes the first message. Returns nil if it is incomplete or has to wait.
    private func readMessage(from data: inout ByteBuffer) throws(GRPCStatus) -> ByteBuffer? {
        guard let (flag, length) = data.getMultipleIntegers(at: data.readerIndex, as: (UInt8, UInt32).self) else {
            return nil
        }
        let isCompressed = try isCompressed(flag: flag)
        let maxBytes = server.limits.maxMessageBytes
        guard length <= maxBytes else {
            throw GRPCStatus(.resourceExhausted, "grpc: received message larger than max (\(length) vs. \(maxBytes))")
        }
        guard let wire = data.getSlice(at: data.readerIndex + Self.prefixBytes, length: Int(length)) else {
            // A client that only announces a message holds nothing.
            if data.readableBytes >= server.firstWindow / 2 { _ = reserveRequest(bytes: Int(length)) }
            return nil
        }
        let bytes =
            isCompressed ? max(wire.readableBytes, min(Gzip.claimedSize(of: wire), maxBytes)) : wire.readableBytes
        let isAdmitted = !isUnary && !isCompressed || reserveRequest(bytes: bytes)
        guard isAdmitted, onMessage != nil, inputPauses == 0, isWritable else {
            hasUndelivered = true
            return nil
        }
        data.moveReaderIndex(forwardBy: Self.prefixBytes + wire.readableBytes)
        guard isCompressed else { return wire }
        let message = try Gzip.decompress(wire, maxBytes: maxBytes)
        // The size by which it was admitted may have been false.
        if account.charge(.request, message.readableBytes * MemoryAccount.requestCopies) { return message }
        evict()
        return nil
    }

    /// Returns false if the message has to wait. Flow control then holds back its rest.
    private func reserveRequest(bytes: Int) -> Bool {
        bytes <= GRPCLimits.smallRequestBytes
            || account.reserve(.request, bytes * MemoryAccount.requestCopies, orLater: deliverWaitingInput)
    }

    /// - Throws: grpc-go's status if a message with this flag cannot be read.
    private func isCompressed(flag: UInt8) throws(GRPCStatus) -> Bool {
        if flag == 0 { return false }
        guard flag == 1 else { throw GRPCStatus(.internalError, "grpc: received unexpected payload format \(flag)") }
        switch metadata.encoding {
        case "gzip": return true
        case "", "identity":
            throw GRPCStatus(.internalError, "grpc: compressed flag set with identity or empty encoding")
        case let other:
            throw GRPCStatus(.unimplemented, "grpc: Decompressor is not installed for grpc-encoding \"\(other)\"")
        }
    }

    // MARK: Responses

    /// Requests come first: a busy watch could otherwise keep its own cancellation waiting.
    func handleSent(bytes: Int) {
        guard !isWritable, stream.unsentBytes <= GRPCLimits.writeLowWatermark else { return }
        output = .messages(isFull: false)
        deliverWaitingInput()
        if isWritable, let onWritable { onWritable() }
    }

    private func trailers(for status: GRPCStatus) -> OutgoingHeaders {
        if case .beforeHead = output { status.wholeResponse() } else { status.trailers }
    }

    // MARK: Termination

    /// Ends the call on the transport's initiative. Unlike `finish`, it frees the unsent bytes and notifies the
    /// responder, which would otherwise keep the call's watches for ever.
    func abort(_ status: GRPCStatus, orReset code: HTTP2ErrorCode = .internalError) {
        // Trailers cannot follow a partly sent message.
        if stream.hasBacklog(beyond: 0) { return stream.reset(code) }
        let handler = onEnd
        finish(status)
        if let handler { eventLoop.assumeIsolated().execute(handler) }
    }

    /// Ends the call for its memory. The client may repeat one that the responder has not seen a message of.
    private func evict() {
        server.budget.recordEviction()
        if hasDeliveredMessage { abort(Self.evictionStatus) } else { stream.reset(.refusedStream) }
    }

    func tick() {
        let awaitsMessage = !hasDeliveredMessage || partial.readableBytes > 0
        let awaitsInput = awaitsMessage && !hasUndelivered && !account.isWaiting(for: .request)
        if account.blocksOthers(isWaitingForClient: stream.unsentBytes > 0 || awaitsInput) { evict() }
    }

    func handleClose(isComplete: Bool) {
        if let onEnd, !isClosed { eventLoop.assumeIsolated().execute(onEnd) }
        end()
        stream.connection.removeDeadline(of: self)
        onSent.take()?()
    }

    private func end() {
        output = .ended
        partial = ByteBuffer()
        hasUndelivered = false
        // The closures may retain the call.
        onMessage = nil
        onInputEnd = nil
        onEnd = nil
        onWritable = nil
    }
}
