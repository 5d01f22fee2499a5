import HTTPTransport
import NIOCore

/// Whoever answers calls.
package protocol GRPCResponder: AnyObject {
    /// Must lead to exactly one `finish`, now or later, unless `onEnd` is called before.
    func begin(_ call: GRPCCall)
}

/// One call: messages in, messages out, a status. Confined to the connection's loop.
///
/// What is set in `begin` hears everything. After `finish` or `onEnd` nothing more is heard, and what is sent is thrown away.
package final class GRPCCall {
    /// Such as `/etcdserverpb.KV/Put`.
    package let path: String
    /// A message without its frame head. What came before this was set is given at once.
    package var onMessage: ((ByteBuffer) -> Void)? {
        get { hearsMessages }
        set {
            hearsMessages = newValue
            if hasUndelivered { connection.resumeInput(of: self) }
        }
    }
    /// The client sends no more.
    package var onInputEnd: (() -> Void)? {
        get { hearsInputEnd }
        set {
            hearsInputEnd = newValue
            if input == .ended, !hasUndelivered { connection.tellInputEnd(of: self) }
        }
    }
    /// No answer is wanted any more: cancelled, the time is over, or the connection is. Called once, in a turn of its own.
    package var onEnd: (() -> Void)? {
        get { hearsEnd }
        set { hearsEnd = newValue }
    }
    /// After `isWritable` was false.
    package var onWritable: (() -> Void)? {
        get { hearsWritable }
        set { hearsWritable = newValue }
    }
    /// Finished or lost.
    package var isOver: Bool { hasEnded }

    // What others may set, in properties that only this room reaches: access to those need not be checked while the program runs.
    private var hearsMessages: ((ByteBuffer) -> Void)?
    private var hearsInputEnd: (() -> Void)?
    private var hearsEnd: (() -> Void)?
    private var hearsWritable: (() -> Void)?
    private var hasEnded = false

    enum Input { case open, ended, told }

    let id: UInt32
    let connection: GRPCConnection
    let head: CallHead
    var deadline: NIODeadline?
    var input = Input.open
    var hasHead = false

    /// Bytes that the client may send before it hears more, and those that came since it heard last.
    var received = 0
    /// Received bytes that are not delivered: the beginning of a message, or whole messages if `hasUndelivered`.
    var partial = ByteBuffer()
    /// A whole message waits, because there is no `onMessage` yet or the client does not read its responses.
    var hasUndelivered = false
    /// See `chargeRequest`.
    var requestBytes = 0
    /// The part of the connection's account that this call is charged with.
    var charged = (buffered: 0, state: 0)
    /// The memory budget has paused the call, and the connection will try again.
    var isThrottled = false

    /// Bytes that the client takes now.
    var window: Int
    var queue = SendQueue()
    package internal(set) var unsentBytes = 0
    /// Of all its answers.
    var answerBytes = 0
    /// In which of the connection's rooms for answers it is under way.
    var room: Int?
    /// Its message, while that waits for room.
    var kept = ByteBuffer()
    var isFull = false
    /// Among those that the connection goes on sending for.
    var isWaiting = false
    /// Follows when all is sent.
    var ending: (status: Int, message: String)?

    init(id: UInt32, head: CallHead, window: Int, connection: GRPCConnection) {
        self.id = id
        self.head = head
        self.window = window
        self.connection = connection
        path = head.path
        connection.callsAlive += 1
    }

    func end() {
        hasEnded = true
        // They may hold the call.
        (hearsMessages, hearsInputEnd, hearsEnd, hearsWritable) = (nil, nil, nil, nil)
    }

    deinit { connection.callsAlive -= 1 }

    package var eventLoop: any EventLoop { connection.server.loop }
    package var remoteAddress: SocketAddress? { connection.remoteAddress }
    /// Of the certificate that the client has shown and that was verified; empty for none, and where none is required.
    package var commonName: [UInt8] { connection.guest.commonName }
    /// The responder's, one for all calls of a connection.
    package var memory: AnyObject? {
        get { connection.memory }
        set { connection.memory = newValue }
    }

    /// False from the moment when more than a little is unsent until nearly nothing is, and while the budget pauses streams.
    package var isWritable: Bool { !isFull && connection.mayStream(self) }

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

    /// For a message whose answer may be large: `serve` is called now, or when the client has taken enough of what it asked for before.
    ///
    /// - Parameter kind: answers wait for those of their kind alone.
    package func whenThereIsRoom(for message: ByteBuffer, _ kind: AnswerKind, _ serve: @escaping (ByteBuffer) -> Void) {
        connection.begin(self, message, kind, serve)
    }

    // Of the metadata; nothing else is kept.
    package var token: String? { head.token }
    package var hasLeader: String? { head.hasLeader }
    package var authorization: String? { head.authorization }

    /// False for a long response while the memory budget is exhausted.
    package func hasRoom(for bytes: Int) -> Bool { connection.account.maySend(bytes) }

    package func send(_ message: ByteBuffer) { connection.send(message, isFramed: false, for: self) }

    /// The five bytes of the frame head are there already: not compressed, and the length.
    package func send(framed message: ByteBuffer) { connection.send(message, isFramed: true, for: self) }

    /// The only message of an answer, and that all is well.
    package func answer(_ message: ByteBuffer) { connection.answer(self, message) }

    /// - Parameters:
    ///   - status: of gRPC; 0: all is well.
    ///   - message: for clients, who tell errors apart by it.
    package func finish(_ status: Int, _ message: String) { connection.finish(self, status, message) }
}
