import HTTPTransport
import NIOCore

/// Handles gRPC calls.
package protocol GRPCResponder: AnyObject {
    /// Must lead to exactly one `finish`, now or later, unless `onEnd` fires first.
    func begin(_ call: GRPCCall)
}

/// One gRPC call: request messages, response messages and a status. Confined to the connection's event loop.
///
/// Callbacks set in `GRPCResponder.begin` miss no event. After `finish` or `onEnd` no callback fires and sent messages are
/// discarded.
package final class GRPCCall {
    /// Such as `/etcdserverpb.KV/Put`.
    package let path: String
    /// Receives each message without its length prefix. Messages that arrived earlier are delivered when this is set.
    package var onMessage: ((ByteBuffer) -> Void)? {
        get { messageHandler }
        set {
            messageHandler = newValue
            if hasUndelivered { connection.resumeInput(of: self) }
        }
    }
    /// Called when the client has half-closed the stream.
    package var onInputEnd: (() -> Void)? {
        get { inputEndHandler }
        set {
            inputEndHandler = newValue
            if input == .ended, !hasUndelivered { connection.notifyInputEnd(of: self) }
        }
    }
    /// Called once, in a later event-loop tick, if the call is cancelled, its deadline passes or the connection closes.
    package var onEnd: (() -> Void)? {
        get { endHandler }
        set { endHandler = newValue }
    }
    /// Called when the call becomes writable after `isWritable` was false.
    package var onWritable: (() -> Void)? {
        get { writableHandler }
        set { writableHandler = newValue }
    }
    /// Called once when the last of the response has been passed to the socket, or the call is abandoned. It must not call back
    /// into the transport.
    package var onSent: (() -> Void)?
    /// Whether the call has finished or been cancelled.
    package var isClosed: Bool { hasEnded }

    // Storage for the properties above. Private properties let the compiler omit runtime exclusivity checks.
    private var messageHandler: ((ByteBuffer) -> Void)?
    private var inputEndHandler: (() -> Void)?
    private var endHandler: (() -> Void)?
    private var writableHandler: (() -> Void)?
    private var hasEnded = false

    enum Input { case open, ended, reported }

    let id: UInt32
    let connection: GRPCConnection
    let headers: RequestHeaders
    var deadline: NIODeadline?
    var input = Input.open
    var hasSentHeaders = false
    /// Set if the stream carries a plain HTTP request. Only the flow control and the life cycle of the call are then used.
    var plainRequest: PlainRequestChannel?

    /// Bytes received since the last WINDOW_UPDATE for this stream.
    var receivedBytes = 0
    /// Received bytes that are not delivered: the beginning of a message, or whole messages if `hasUndelivered`.
    var partial = ByteBuffer()
    /// A whole message waits: there is no `onMessage` yet, the input is paused, the client does not read its responses, or the
    /// call waits for its turn.
    var hasUndelivered = false
    var hasDeliveredMessage = false
    /// The calls of `pauseInput` without a `resumeInput`.
    private(set) var inputPauses = 0
    /// The partly decompressed first message of `partial`.
    var inflater: GzipInflater?
    /// Whether the call is in the connection's `waitingCalls`.
    var isWaitingForTurn = false
    /// See `chargeRequest`.
    var requestBytes = 0
    /// The part of the connection's account that this call is charged with.
    var charged = (buffered: 0, state: 0)
    /// The reservation for a large request or response. The end of the call releases it.
    package var reservation: MemoryReservation? {
        didSet { if reservation != nil { (connection.hasReservations, pace) = (true, ClientPace()) } }
    }
    var pace = ClientPace()
    var isAwaitingRestOfMessage: Bool { partial.readableBytes > 0 && !hasUndelivered && reservation?.isWaiting != true }
    /// The memory budget has paused the call, and the connection will try again.
    var isThrottled = false

    /// The stream's flow-control window for sending.
    var sendWindow: Int
    var queue = SendQueue()
    package internal(set) var unsentBytes = 0
    /// The total size of all response messages.
    var responseBytes = 0
    /// The index of the connection's `CallLimiter` that counts this call as in flight.
    var limiterIndex: Int?
    /// The request message, while the call is queued in a `CallLimiter`.
    var queuedMessage = ByteBuffer()
    var isFull = false
    /// Whether the call is in the connection's `sendableCalls`.
    var isQueuedForSending = false
    /// The status to send once the queued messages have been sent.
    var pendingStatus: (status: Int, message: String)?

    init(id: UInt32, headers: RequestHeaders, sendWindow: Int, connection: GRPCConnection) {
        self.id = id
        self.headers = headers
        self.sendWindow = sendWindow
        self.connection = connection
        path = headers.path
        connection.liveCallCount += 1
    }

    func end() {
        hasEnded = true
        (plainRequest, reservation) = (nil, nil)
        // The closures may retain the call.
        (messageHandler, inputEndHandler, endHandler, writableHandler) = (nil, nil, nil, nil)
        onSent.take()?()
    }

    deinit { connection.liveCallCount -= 1 }

    package var eventLoop: any EventLoop { connection.server.loop }
    package var remoteAddress: SocketAddress? { connection.remoteAddress }
    /// The common name of the verified client certificate; empty if there is none or none is required.
    /// Also empty for a call from a web page, which can make a browser present the user's certificate.
    package var commonName: [UInt8] { headers.hasOrigin ? [] : connection.socket.commonName }
    /// Responder state shared by all calls of the connection.
    package var responderState: AnyObject? {
        get { connection.responderState }
        set { connection.responderState = newValue }
    }

    /// False from the time unsent bytes exceed the high watermark until they fall to the low one, and while the budget pauses
    /// streams.
    package var isWritable: Bool { !isFull && connection.mayStream(self) }

    /// Stops the delivery of messages until a matching `resumeInput`. Flow control then stops the client.
    package func pauseInput() { inputPauses += 1 }

    /// Waiting messages are delivered in a later event-loop tick.
    package func resumeInput() {
        inputPauses -= 1
        guard inputPauses == 0, hasUndelivered else { return }
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        eventLoop.execute {
            let call = bound.value
            if !call.isClosed, call.hasUndelivered { call.connection.resumeInput(of: call) }
        }
    }

    /// Charges the request that the responder keeps until the call ends.
    package func chargeRequest(bytes: Int) {
        // A small request that waits for a lock is no backlog.
        guard bytes > GRPCLimits.smallRequestBytes else { return chargeState(bytes) }
        requestBytes += bytes
        connection.updateCharge(of: self)
    }

    /// Charges state that the responder keeps for this call; negative to release. The end of the call releases the rest.
    package func chargeState(_ bytes: Int) {
        if hasEnded { return }
        charged.state += bytes
        connection.account.addState(bytes)
    }

    /// Admission control for a request whose response may be large. Calls `serve` now, or once the client has read enough earlier
    /// responses.
    ///
    /// - Parameter callClass: The call waits only for calls of this class.
    package func whenAdmitted(for message: ByteBuffer, _ callClass: CallClass, _ serve: @escaping (ByteBuffer) -> Void) {
        connection.admit(self, message, callClass, serve)
    }

    // Request metadata. All other fields are discarded.
    package var token: String? { headers.token }
    package var hasLeader: String? { headers.hasLeader }
    package var authorization: String? { headers.authorization }
    package var clientAPIVersion: String? { headers.clientAPIVersion }

    package var account: MemoryAccount { connection.account }

    package func send(_ message: ByteBuffer) { connection.send(message, isFramed: false, for: self) }

    /// Sends a message that already starts with the five-byte gRPC length prefix.
    package func send(framed message: ByteBuffer) { connection.send(message, isFramed: true, for: self) }

    /// Sends the only response message and finishes with status OK.
    package func respond(_ message: ByteBuffer) { connection.sendUnaryResponse(self, message) }

    /// Ends the call with a status, after any queued messages.
    ///
    /// - Parameters:
    ///   - status: The gRPC status code; 0 is OK.
    ///   - message: The status message. Clients distinguish etcd's errors by it.
    package func finish(_ status: Int, _ message: String) { connection.finish(self, status, message) }
}
