import HTTPTransport
import NIOCore

/// Serves HTTP/2 as the secondary protocol of a listener's port. It passes gRPC calls to the responder and other
/// requests back to the listener. Confined to the event loop.
package final class GRPCServer {
    package let loop: any EventLoop
    package let limits: GRPCLimits
    package let budget: MemoryBudget
    package var responder: any GRPCResponder
    /// Message bytes since the start.
    package internal(set) var receivedBytes: UInt64 = 0
    package internal(set) var sentBytes: UInt64 = 0
    /// SETTINGS_INITIAL_WINDOW_SIZE: what a call may send before it is admitted. A larger message costs one more round
    /// trip.
    var firstWindow: Int { budget.maxBytes < 128 << 20 ? 16 << 10 : budget.maxBytes < 256 << 20 ? 32 << 10 : 65_535 }
    /// The writes that full sockets have not accepted.
    var blockedBytes = 0
    /// The method of the last call, which the next one usually repeats.
    var lastPath: String = ""
    package var connectionCount: Int { connections.count }
    /// While false, nothing is sent, not even SETTINGS, so that a client with several endpoints picks another member. A
    /// connection with a plain HTTP request, such as a health check, is exempt.
    package var isServing: Bool { isReady && exemptPaths == nil }
    private var isReady: Bool
    /// The methods that are still served while clients are rejected; nil while they are not.
    private(set) var exemptPaths: [String]?

    private(set) var second = 0
    private var connections: [ObjectIdentifier: HTTP2Connection] = [:]
    private var isDraining = false
    private var timer: RepeatedTask?
    /// Connections to flush at the end of the event-loop tick.
    private var unflushed: [HTTP2Connection] = []
    private var spareBuffers: [ByteBuffer] = []
    private var deadlineTimer: (time: NIODeadline, task: Scheduled<Void>)?

    private static let preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
    private static let maxSpareBuffers = 8

    /// - Parameter budget: The listener's budget; nil creates a new one.
    package init(
        responder: any GRPCResponder, limits: GRPCLimits, loop: any EventLoop, isServing: Bool = true,
        budget: MemoryBudget? = nil
    ) {
        self.budget = budget ?? MemoryBudget()
        isReady = isServing
        self.responder = responder
        self.limits = limits
        self.loop = loop
    }

    /// The value for `Listener.secondaryProtocol`.
    package var secondaryProtocol: SecondaryProtocol {
        var http2 = SecondaryProtocol(preface: Array(Self.preface.utf8)) { [weak self] channel, socket in
            guard let self, !self.isDraining else { throw ChannelError.operationUnsupported }
            try self.adopt(channel, socket)
        }
        http2.isHTTP2 = true
        return http2
    }

    func adopt(_ channel: any Channel, _ socket: AcceptedSocket) throws {
        if timer == nil { timer = loop.repeatTask(every: .seconds(1), tick) }
        let connection = HTTP2Connection(server: self, socket: socket, channel: channel)
        try channel.pipeline.syncOperations.addHandler(connection)
        connections[ObjectIdentifier(connection)] = connection
        socket.allowEviction(connection)
    }

    func remove(_ connection: HTTP2Connection) { connections[ObjectIdentifier(connection)] = nil }

    package func serve() {
        isReady = true
        for connection in Array(connections.values) { connection.resumeWriting() }
    }

    /// Makes the server look dead: streams end, and connections close after their unary calls.
    ///
    /// A new connection is closed without SETTINGS, which gRPC libraries wait for. They take that for a failed attempt
    /// and try their next address, whereas they would return after a GOAWAY. A client that does not wait may make one
    /// plain HTTP request, or one call of `paths`.
    package func rejectClients(except paths: [String]) {
        for connection in Array(connections.values) { connection.dismiss() }
        exemptPaths = paths
    }

    /// Ends `rejectClients`.
    package func acceptClients() {
        exemptPaths = nil
        if isReady { serve() }
    }

    /// Stops accepting calls. Each connection closes after its last one.
    package func drain() {
        isDraining = true
        for connection in Array(connections.values) { connection.drain() }
    }

    /// Closes all connections immediately.
    package func close() {
        drain()
        timer.take()?.cancel()
        deadlineTimer.take()?.task.cancel()
        for connection in Array(connections.values) { connection.socket.close() }
    }

    // MARK: Sending

    /// Responses complete in batches, so each connection writes once per event-loop tick.
    func flushSoon(_ connection: HTTP2Connection) {
        unflushed.append(connection)
        guard unflushed.count == 1 else { return }
        loop.assumeIsolated().execute {
            var connections: [HTTP2Connection] = exchange(&self.unflushed, with: [])
            for connection in connections { connection.flush() }
            connections.removeAll(keepingCapacity: true)
            if self.unflushed.isEmpty { self.unflushed = connections }
        }
    }

    /// Returns an empty output buffer from the pool. A connection holds one only while it has output.
    func takeBuffer() -> ByteBuffer {
        guard var buffer = spareBuffers.popLast() else { return ByteBufferAllocator().buffer(capacity: 4096) }
        buffer.clear()
        return buffer
    }

    func recycleBuffer(_ buffer: ByteBuffer) {
        if spareBuffers.count < Self.maxSpareBuffers, buffer.capacity <= 2 * GRPCLimits.writeBytes {
            spareBuffers.append(buffer)
        }
    }

    // MARK: Timers

    func tick() {
        second += 1
        for connection in Array(connections.values) { connection.tick() }
    }

    /// Ensures that calls are checked for expiry at this deadline. One timer serves all calls.
    func scheduleDeadline(_ deadline: NIODeadline) {
        if let deadlineTimer {
            if deadlineTimer.time <= deadline { return }
            deadlineTimer.task.cancel()
        }
        deadlineTimer = (deadline, loop.assumeIsolated().scheduleTask(deadline: deadline, expireCalls))
    }

    private func expireCalls() {
        deadlineTimer = nil
        let now = NIODeadline.now()
        let next = Array(connections.values).compactMap { $0.expireCalls(now) }.min()
        if let next { scheduleDeadline(max(next, now + .milliseconds(20))) }
    }
}
