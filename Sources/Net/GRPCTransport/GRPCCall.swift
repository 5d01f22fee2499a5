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

/// One gRPC call: request messages, response messages and a status. Confined to the connection's event loop.
///
/// Callbacks set in `GRPCResponder.begin` miss no event. After `finish` or `onEnd` no callback fires and sent messages are
/// discarded.
package final class GRPCCall {
    /// Such as `/etcdserverpb.KV/Put`.
    package let path: String
    package let account: MemoryAccount
    /// Whether the call has one request, which stays charged while it is served. Further ones are discarded.
    package var isUnary = false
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

    /// The bytes that the client may still send.
    var receiveWindow: Int
    /// Received bytes that are not delivered: the beginning of a message, or whole messages if `hasUndelivered`.
    var partial = ByteBuffer()
    /// A whole message waits: there is no `onMessage` yet, the input is paused, the client does not read its responses, or the
    /// call waits for memory or its turn.
    var hasUndelivered = false
    var hasDeliveredMessage = false
    /// The calls of `pauseInput` without a `resumeInput`.
    private(set) var inputPauses = 0
    /// The partly decompressed first message of `partial`.
    var inflater: GzipInflater?
    /// Whether the call is in the connection's `waitingCalls`.
    var isWaitingForTurn = false
    var hasWholeRequest: Bool { isUnary && hasDeliveredMessage }
    /// Whether the client has to read a response or to send the rest of a request.
    var isWaitingForClient: Bool {
        unsentBytes > 0
            || (!hasDeliveredMessage || partial.readableBytes > 0) && !hasUndelivered && !account.isWaiting(for: .request)
    }

    /// The stream's flow-control window for sending.
    var sendWindow: Int
    var queue = SendQueue()
    package internal(set) var unsentBytes = 0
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
        account = MemoryAccount(connection.memory)
        receiveWindow = connection.server.firstWindow
        connection.liveCallCount += 1
    }

    func end() {
        hasEnded = true
        plainRequest = nil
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

    /// False from the time unsent bytes exceed the high watermark until they fall to the low one.
    package var isWritable: Bool { !isFull }

    /// Stops the delivery of messages until a matching `resumeInput`. Flow control then stops the client.
    package func pauseInput() { inputPauses += 1 }

    /// Waiting messages are delivered in a later event-loop tick.
    package func resumeInput() {
        inputPauses -= 1
        guard inputPauses == 0, hasUndelivered else { return }
        eventLoop.assumeIsolated().execute { [self] in
            if !isClosed, hasUndelivered { connection.resumeInput(of: self) }
        }
    }

    // Request metadata. All other fields are discarded.
    package var token: String? { headers.token }
    package var hasLeader: String? { headers.hasLeader }
    package var authorization: String? { headers.authorization }
    package var clientAPIVersion: String? { headers.clientAPIVersion }

    /// Sends one message.
    package func send(_ message: ByteBuffer, followedBy rest: [OutputPiece] = []) {
        connection.send(message, followedBy: rest, for: self)
    }

    /// Sends the only response message and finishes with status OK.
    package func respond(_ message: ByteBuffer) { connection.sendUnaryResponse(self, message) }

    /// Ends the call with a status, after any queued messages.
    ///
    /// - Parameters:
    ///   - status: The gRPC status code; 0 is OK.
    ///   - message: The status message. Clients distinguish etcd's errors by it.
    package func finish(_ status: Int, _ message: String) { connection.finish(self, status, message) }
}
