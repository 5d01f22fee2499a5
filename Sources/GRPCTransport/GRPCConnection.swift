import HTTPTransport
import NIOCore

/// One connection of HTTP/2 (RFC 9113), of which it takes what gRPC needs: frames in, calls to the responder, answers out.
///
/// No channel, task or timer for a call: a unary one costs a look at a head, an object, and its part of a write. `+Frames` reads, `+Calls`
/// keeps the calls, `+Sending` writes. The responder is called only while nothing here is being changed. Confined to the loop.
final class GRPCConnection: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    let server: GRPCServer
    let guest: Guest
    /// The responder's.
    var memory: AnyObject?
    var remoteAddress: SocketAddress?
    var context: ChannelHandlerContext?

    // What comes.
    var input = ByteBuffer()
    var headers = HeaderDecoder()
    /// A head whose end has not come: of which call, with what flags, in how many frames.
    var openHead: (stream: UInt32, flags: UInt8, frames: Int, block: ByteBuffer)?
    var hasSettings = false
    /// Since the client last heard that it may send more.
    var received = 0
    private var isReading = false
    private var isReadHeld = false

    // Calls.
    var calls: [UInt32: GRPCCall] = [:]
    /// The one that came last is the one that is asked for next.
    var latest: GRPCCall?
    var lastStream: UInt32 = 0
    /// Those included that are lost while somebody still works on them.
    var callsAlive = 0
    /// By their kind's number.
    var rooms = AnswerKind.allCases.map(AnswerRoom.init)
    /// Open calls with a deadline.
    var timed = 0

    // What goes.
    var out = ByteBuffer()
    var heads = AnswerHeads()
    /// Bytes that the client takes now, on all calls together, and on a new one.
    var window = 65_535
    var callWindow = 65_535
    let account: MemoryAccount
    /// The part of the account for the connection's own buffers, as opposed to those of its calls.
    private var chargedBytes = 0
    /// Calls that the memory budget has paused.
    private var throttled: [GRPCCall] = []
    /// Calls with something to send and room in their window.
    var waiting = CircularBuffer<GRPCCall>()
    /// Calls that have become writable, to be told.
    var relieved: [GRPCCall] = []
    /// The socket takes what is written.
    var isTaking = true
    private var isFlushing = false
    private var isFlushPlanned = false
    private var stuckSince: Int?
    /// A short answer has gone out since the client's last ping.
    var hasAnswered = false
    /// What a ping said whose acknowledgement waits for company.
    var owedPing: UInt64?
    /// Among those that the server looks after for that.
    var isPingPlanned = false

    /// No new call is taken; the connection ends with the last one.
    private(set) var isDraining = false
    private(set) var isClosing = false
    /// In this second: frames that brought nothing, and frames sent.
    private var idleFrames = 0
    private var secondsClosing = 0
    /// Ticks since the last sign of the client.
    private var silentSeconds = 0
    var sentFrames = 0

    /// For the last bytes to be taken.
    private static let farewellSeconds = 5

    init(server: GRPCServer, guest: Guest) {
        self.server = server
        self.guest = guest
        account = MemoryAccount(budget: server.budget)
    }

    // MARK: Events of the channel

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        remoteAddress = context.remoteAddress
        server.budget.register(account, evict: guest.close)
        // Not for a unix socket.
        try? context.channel.syncOptions?.setOption(.tcpOption(.notSentLowWater), value: HTTPServerLimits.notSentBytesMax)
        isTaking = server.isServing
        writeSettings()
        flushSoon()
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        end()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isClosing { return }
        silentSeconds = 0
        var arrived = unwrapInboundIn(data)
        if input.readableBytes == 0 { input = arrived } else { withInput { $0.writeBuffer(&arrived) } }
        isReading = true
        readFrames()
        // Lets go of the read buffer.
        if input.readableBytes == 0 { input = ByteBuffer() } else { withInput { $0.discardReadBytes() } }
    }

    /// As `write`, for what came.
    @discardableResult
    func withInput<Value>(_ body: (inout ByteBuffer) -> Value) -> Value {
        var bytes = ByteBuffer()
        swap(&bytes, &input)
        defer { input = bytes }
        return body(&bytes)
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        isReading = false
        flush()
        context.fireChannelReadComplete()
    }

    /// A client that does not take what it has asked for is not read either: what it sends would only make more of it.
    func read(context: ChannelHandlerContext) {
        if !isTaking, out.readableBytes > GRPCLimits.writeBytes { isReadHeld = true } else { context.read() }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        beginWriting()
        context.fireChannelWritabilityChanged()
    }

    /// If the socket takes it. That it did in between is what counts: a client that has as much as it can take is never seen idle.
    func beginWriting() {
        isTaking = server.isServing && context?.channel.isWritable ?? false
        if isTaking { stuckSince = nil }
        if isTaking, !isFlushing { flushSoon() }
    }

    func channelInactive(context: ChannelHandlerContext) {
        end()
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { guest.close() }

    private func end() {
        isClosing = true
        server.remove(self)
        for call in Array(calls.values) { lose(call) }
        for place in rooms.indices { rooms[place].waiting.removeAll() }
        latest = nil
        waiting.removeAll()
        (relieved, throttled) = ([], [])
        (input, out, openHead) = (ByteBuffer(), ByteBuffer(), nil)
        account.close()
    }

    // MARK: Memory

    /// Brings the account up to date with the buffers of a call.
    func updateCharge(of call: GRPCCall) {
        if call.isOver { return }
        let bytes = call.partial.allocatedBytes + call.requestBytes + server.budget.cappedCharge(call.queue.allocatedBytes)
        account.addBuffered(bytes - call.charged.buffered)
        call.charged.buffered = bytes
    }

    /// The same for a partial frame, a partial header block, and frames that the socket has not taken.
    private func updateCharge() {
        let inChannel = isTaking || !server.isServing ? 0 : GRPCLimits.writeBytes
        let bytes = input.storageCapacity + (openHead?.block.storageCapacity ?? 0) + out.storageCapacity + inChannel
        account.addBuffered(bytes - chargedBytes)
        chargedBytes = bytes
    }

    /// False while the budget pauses this connection's streams. The call then hears `onWritable` later.
    func mayStream(_ call: GRPCCall) -> Bool {
        if account.mayStream { return true }
        if call.isThrottled || call.isOver { return false }
        call.isThrottled = true
        throttled.append(call)
        if throttled.count == 1 { server.budget.retryLater { [weak self] in self?.retryThrottled() } }
        return false
    }

    private func retryThrottled() {
        let calls = throttled
        throttled = []
        for call in calls { call.isThrottled = false }
        resume(calls)
    }

    // MARK: Writing

    /// At the end of what is being read, or of the loop's turn.
    func flushSoon() {
        if isReading || isFlushPlanned { return }
        isFlushPlanned = true
        server.flushSoon(self)
    }

    /// Never called from within what a responder does.
    func flush() {
        isFlushPlanned = false
        guard !isFlushing, !isClosing, let context else { return }
        isFlushing = true
        var turn = GRPCLimits.turnBytes
        let bytesMax = guest.isEncrypted ? GRPCLimits.sealedWriteBytes : GRPCLimits.writeBytes
        while isTaking {
            fill(until: bytesMax)
            if out.readableBytes == 0 { break }
            // Behind the answers: the client pings again for the first that comes after it.
            writeOwedPing()
            turn -= out.readableBytes
            let written = out
            out = ByteBuffer()
            context.writeAndFlush(wrapOutboundOut(written), promise: nil)
            server.giveBack(written)
            if turn <= 0 {
                flushSoon()
                break
            }
        }
        isFlushing = false
        if isReadHeld, isTaking {
            isReadHeld = false
            context.read()
        }
        tellRelieved()
        beginWaiting()
        updateCharge()
        if isDraining, !isClosing, calls.isEmpty, out.readableBytes == 0 {
            isClosing = true
            closeAfter(ByteBuffer())
        }
    }

    private func tellRelieved() {
        guard !relieved.isEmpty else { return }
        let calls = relieved
        relieved = []
        resume(calls)
    }

    /// Requests come first: a busy watch could otherwise keep its own cancellation waiting.
    private func resume(_ calls: [GRPCCall]) {
        for call in calls where !call.isOver {
            if call.hasUndelivered { resumeInput(of: call) }
            if !call.isOver, call.isWritable { call.onWritable?() }
        }
    }

    // MARK: Ends

    /// The client has broken the rules; whatever it still sends is not read.
    func fail(_ error: FrameError, _ text: StaticString = "") {
        if isClosing { return }
        isClosing = true
        writeGoAway(error, text)
        let last = out
        out = ByteBuffer()
        closeAfter(last)
    }

    private func closeAfter(_ last: ByteBuffer) {
        guard let context else { return }
        let promise = context.eventLoop.makePromise(of: Void.self)
        let connection = NIOLoopBound(self, eventLoop: context.eventLoop)
        promise.futureResult.whenComplete { _ in connection.value.context?.close(promise: nil) }
        context.writeAndFlush(wrapOutboundOut(last), promise: promise)
    }

    /// Calls that come later are begun anew by the client, elsewhere.
    func drain() {
        if isDraining || isClosing { return }
        isDraining = true
        writeGoAway(.none, "")
        flushSoon()
    }

    /// A frame that costs something and brings nothing.
    ///
    /// - Returns: false when there were too many of them.
    func countIdleFrame() -> Bool {
        idleFrames += 1
        if idleFrames <= server.limits.idleFramesMax + 4 * sentFrames { return true }
        fail(.enhanceYourCalm, "too_many_pings")
        return false
    }

    /// Called once a second.
    func tick() {
        (idleFrames, sentFrames) = (0, 0)
        if isClosing {
            secondsClosing += 1
            if secondsClosing > Self.farewellSeconds { guest.close() }
        } else if isTaking || !server.isServing {
            stuckSince = nil
        } else if let stuckSince {
            if server.second - stuckSince > server.limits.writeSecondsMax { guest.close() }
        } else {
            stuckSince = server.second
        }
        keepAlive()
    }

    /// A client that hangs keeps its connection, its watches and its place among those who wait for a lock: its system answers for it.
    private func keepAlive() {
        let (interval, timeout) = (server.limits.keepAliveSeconds, server.limits.keepAliveTimeoutSeconds)
        // A ping would not get through to one that takes nothing, for which there is `writeSecondsMax`.
        guard interval > 0, timeout > 0, isTaking, !isClosing else { return silentSeconds = 0 }
        defer { silentSeconds += 1 }
        if silentSeconds - interval >= timeout { return guest.close() }
        guard silentSeconds == interval else { return }
        write { out in
            out.writeFrameHead(8, FrameType.ping)
            out.writeInteger(UInt64(0))
        }
        flushSoon()
    }
}
