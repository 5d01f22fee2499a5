import HTTPTransport
import NIOCore

/// Takes gRPC connections from a listener, as the second protocol of its port, and gives the calls to the responder. Confined to the loop.
package final class GRPCServer {
    package let loop: any EventLoop
    package let limits: GRPCLimits
    package let budget: MemoryBudget
    package var responder: any GRPCResponder
    /// Bytes of messages, ever.
    package internal(set) var received: UInt64 = 0
    package internal(set) var sent: UInt64 = 0
    /// Messages that arrive, and answers that wait to be taken.
    package var heldBytes: Int { budget.bufferedBytes }
    package var connectionCount: Int { connections.count }
    /// Before that no connection hears anything, not even the server's settings: a client that knows other members takes one of them meanwhile.
    package private(set) var isServing: Bool

    private(set) var second = 0
    private var connections: [ObjectIdentifier: GRPCConnection] = [:]
    private var isDraining = false
    private var timer: RepeatedTask?
    /// Those with something to send at the end of the loop's turn.
    private var unflushed: [GRPCConnection] = []
    /// Those that may owe the acknowledgement of a ping.
    private var pinged: [GRPCConnection] = []
    private var spares: [ByteBuffer] = []
    private var planned: (time: NIODeadline, task: Scheduled<Void>)?

    private static let preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
    private static let sparesMax = 8

    /// - Parameter budget: the listener's; nil makes a new one.
    package init(
        responder: any GRPCResponder, limits: GRPCLimits, loop: any EventLoop, isServing: Bool = true, budget: MemoryBudget? = nil
    ) {
        self.budget = budget ?? MemoryBudget(loop: loop)
        self.isServing = isServing
        self.responder = responder
        self.limits = limits
        self.loop = loop
    }

    /// For the listener of the port.
    package var secondProtocol: SecondProtocol {
        SecondProtocol(preface: Array(Self.preface.utf8), displacesOthers: false) { [weak self] channel, guest in
            guard let self, !self.isDraining else { throw ChannelError.operationUnsupported }
            try self.adopt(channel, guest)
        }
    }

    func adopt(_ channel: any Channel, _ guest: Guest) throws {
        if timer == nil { startTimer() }
        let connection = GRPCConnection(server: self, guest: guest)
        connections[ObjectIdentifier(connection)] = connection
        do {
            try channel.pipeline.syncOperations.addHandler(connection)
        } catch {
            remove(connection)
            throw error
        }
    }

    func remove(_ connection: GRPCConnection) { connections[ObjectIdentifier(connection)] = nil }

    package func serve() {
        isServing = true
        for connection in Array(connections.values) { connection.beginWriting() }
    }

    /// Takes no more calls; each connection closes after its last one.
    package func drain() {
        isDraining = true
        for connection in Array(connections.values) { connection.drain() }
    }

    /// Closes everything at once.
    package func close() {
        drain()
        timer?.cancel()
        timer = nil
        planned?.task.cancel()
        planned = nil
        for connection in Array(connections.values) { connection.guest.close() }
    }

    // MARK: Sending

    /// Calls are answered many at a time: each connection writes once a turn.
    func flushSoon(_ connection: GRPCConnection) {
        unflushed.append(connection)
        guard unflushed.count == 1 else { return }
        let server = NIOLoopBound(self, eventLoop: loop)
        loop.execute {
            let connections = server.value.unflushed
            server.value.unflushed = []
            for connection in connections { connection.flush() }
        }
    }

    /// Its ping is acknowledged after a moment at the latest. One task looks after all of them.
    func acknowledgeSoon(_ connection: GRPCConnection) {
        guard !connection.isPingPlanned else { return }
        connection.isPingPlanned = true
        pinged.append(connection)
        guard pinged.count == 1 else { return }
        let server = NIOLoopBound(self, eventLoop: loop)
        loop.scheduleTask(in: .milliseconds(GRPCLimits.pingMillisecondsMax)) { server.value.acknowledgePings() }
    }

    private func acknowledgePings() {
        let connections = pinged
        pinged = []
        for connection in connections {
            connection.isPingPlanned = false
            connection.writeOwedPing()
            connection.flush()
        }
    }

    /// An empty one to write into: a connection has one only while it has something to say.
    func takeBuffer() -> ByteBuffer {
        guard var buffer = spares.popLast() else { return ByteBufferAllocator().buffer(capacity: 4096) }
        buffer.clear()
        return buffer
    }

    func giveBack(_ buffer: ByteBuffer) {
        if spares.count < Self.sparesMax, buffer.capacity <= 2 * GRPCLimits.writeBytes { spares.append(buffer) }
    }

    // MARK: Time

    private func startTimer() {
        let server = NIOLoopBound(self, eventLoop: loop)
        timer = loop.scheduleRepeatedTask(initialDelay: .seconds(1), delay: .seconds(1)) { _ in server.value.tick() }
    }

    func tick() {
        second += 1
        for connection in Array(connections.values) { connection.tick() }
    }

    /// Somebody waits no longer than this. One task looks after all of them.
    func expect(_ deadline: NIODeadline) {
        if let planned {
            if planned.time <= deadline { return }
            planned.task.cancel()
        }
        let server = NIOLoopBound(self, eventLoop: loop)
        planned = (deadline, loop.scheduleTask(deadline: deadline) { server.value.endOverdue() })
    }

    private func endOverdue() {
        planned = nil
        let now = NIODeadline.now()
        let next = Array(connections.values).compactMap { $0.endOverdue(now) }.min()
        if let next { expect(max(next, now + .milliseconds(20))) }
    }
}
