import Background
import Glibc
import GoCompat
import NIOCore
import TLS

/// Accepts client connections on any number of addresses and enforces their limits and deadlines.
///
/// Sockets, parsing and the responder all run on one event loop. One task per second checks the deadlines of all
/// connections, so connections need no timers. A `ListenerGroup` spreads a port over several loops. Confined to `loop`,
/// except for `init`.
package final class Listener {
    package enum Address: Sendable, Equatable {
        case tcp(host: String, port: Int)
        case unix(path: String)
    }

    typealias Position = ChannelPipeline.SynchronousOperations.Position

    package let loop: any EventLoop
    package let limits: HTTPServerLimits
    package let budget: MemoryBudget
    /// Requests passed to the responder since the start.
    package internal(set) var requestsTotal: UInt64 = 0
    /// Connections closed immediately because of the connection limit.
    package private(set) var rejectedConnectionsTotal: UInt64 = 0
    /// Called when a connection is rejected or evicted because of the limit, at most once every ten minutes.
    package var onConnectionLimitReached: (() -> Void)?
    /// Called when a TLS connection is rejected, at most once per second. `others` counts the rejections suppressed
    /// since the last call.
    package var onHandshakeRejected: ((_ address: String, _ reason: String, _ others: Int) -> Void)?
    package var connectionCount: Int { connections.count + sniffedConnections.count + handshakes.inProgress.count }
    package var handshakesInProgress: Int { handshakes.inProgress.count }
    /// TLS connections rejected since the start.
    package var rejectedHandshakesTotal: UInt64 { handshakes.rejectedTotal }
    /// A protocol that shares the port with HTTP/1.1; nil disables protocol sniffing. A change affects only new
    /// connections.
    package var secondaryProtocol: SecondaryProtocol?

    /// Is given the handling of each read from a socket, and must run it. Only a listener in a group calls it.
    package var aroundInput: (() -> Void) -> Void = { $0() }

    private(set) var group: ListenerGroup?
    let responder: any HTTPResponder
    /// Whole seconds since the listener was created, as of the last tick. The current second is partly over, so a
    /// timeout expires only when this value exceeds its start plus its length. No client gets less time than the limit.
    package private(set) var second = 0
    package private(set) var isDraining = false
    /// The value of the `Date` field, as of the last tick.
    private(set) var date = ""

    private var start = NIODeadline.now()
    private(set) var connections = ConnectionList<HTTP1Connection>()
    /// On a port with two protocols: connections that wait for their first bytes, and connections of the secondary
    /// protocol.
    private var sniffedConnections = ConnectionList<ProtocolSniffer>()
    private var handshakes = TLSHandshakeTracker<TLSNegotiator>()
    private(set) lazy var handshakePermits = {
        let half = max(1, limits.maxHandshakes / (group?.loopCount ?? 1) / 2)
        return FairSemaphore(limit: half, reserve: half)
    }()
    let scheduler: FairScheduler
    private var channels: [any Channel] = []
    private var timer: RepeatedTask?
    private var lastLimitReportSecond: Int?

    private static let limitReportIntervalSeconds = 600

    /// - Parameter budget: The budget shared with the other listeners of the process; nil creates a new one.
    package init(
        responder: any HTTPResponder, limits: HTTPServerLimits, loop: any EventLoop, budget: MemoryBudget? = nil
    ) {
        self.responder = responder
        self.limits = limits
        self.loop = loop
        scheduler = FairScheduler(loop: loop)
        self.budget = budget ?? MemoryBudget(maxBytes: limits.maxBufferedBytes)
    }

    /// Takes the connections that `group` assigns to this loop. Each of its loops needs a listener before one of them
    /// binds.
    package func join(_ group: ListenerGroup) {
        self.group = group
        group.add(self)
        startTimer()
    }

    /// Starts accepting connections. The future fails with the system's `IOError` if the address cannot be bound.
    ///
    /// - Returns: The bound port, which the system chooses for port 0; nil for a Unix domain socket.
    package func bind(_ address: Address, _ security: PortSecurity = .plaintext) -> EventLoopFuture<Int?> {
        loop.preconditionInEventLoop()
        if timer == nil { startTimer() }
        let listener = NIOLoopBound(self, eventLoop: loop)
        return bindChannel(to: address, security).map { channel in
            listener.value.channels.append(channel)
            return channel.localAddress?.port
        }
    }

    /// Adopts a new connection. On a full port it takes the place of the oldest idle connection without an identity.
    func accept(_ channel: any Channel, _ security: PortSecurity) -> EventLoopFuture<Void> {
        let count = group?.count(channel) ?? connectionCount + 1
        if count <= limits.maxConnections || isDraining {
            return loop.makeCompletedFuture { try adopt(channel, security) }
        }
        reportConnectionLimit()
        let listener = NIOLoopBound(self, eventLoop: loop)
        let eviction = group?.evictOldestIdle(on: loop) ?? loop.makeSucceededFuture(evictOldestIdle())
        return eviction.flatMapThrowing { try listener.value.adopt(channel, security, hasRoom: $0) }
    }

    /// Sets up the pipeline of a new connection, starting with TLS negotiation if the port uses TLS.
    func adopt(_ channel: any Channel, _ security: PortSecurity, hasRoom: Bool = true) throws {
        guard !isDraining, hasRoom else {
            rejectedConnectionsTotal &+= 1
            throw ChannelError.operationUnsupported
        }
        if group != nil { try channel.pipeline.syncOperations.addHandler(InputObserver(self)) }
        switch security {
        case .plaintext: try startProtocol(channel, tlsSession: nil, at: .last)
        case .encrypted(let policy): try startTLSNegotiation(channel, policy, allowsPlaintext: false)
        case .both(let policy): try startTLSNegotiation(channel, policy, allowsPlaintext: true)
        }
    }

    private func startTLSNegotiation(_ channel: any Channel, _ policy: TLSPolicy, allowsPlaintext: Bool) throws {
        let negotiator = TLSNegotiator(listener: self, policy: policy, allowsPlaintext: allowsPlaintext)
        try channel.pipeline.syncOperations.addHandler(negotiator)
        handshakes.inProgress.add(negotiator)
    }

    func startProtocol(_ channel: any Channel, tlsSession: TLSSessionInfo?, at position: Position) throws {
        guard let secondaryProtocol else { return try addHTTP(to: channel, tlsSession: tlsSession, at: position) }
        let handler = ProtocolSniffer(listener: self, secondary: secondaryProtocol, tlsSession: tlsSession)
        try channel.pipeline.syncOperations.addHandler(handler, position: position)
        sniffedConnections.add(handler)
    }

    func addHTTP(to channel: any Channel, tlsSession: TLSSessionInfo?, at position: Position) throws {
        let memory = ConnectionMemory(budget, of: channel, commonName: tlsSession?.commonName ?? [])
        let writeBuffer = tlsSession == nil ? nil : TLSWriteBuffer()
        let connection = HTTP1Connection(
            listener: self, account: MemoryAccount(memory), tlsSession: tlsSession, tlsWriteBuffer: writeBuffer)
        let pipeline = channel.pipeline.syncOperations
        if let writeBuffer { try pipeline.addHandler(writeBuffer, position: position) }
        try pipeline.addHandler(connection, position: writeBuffer.map { .after($0) } ?? position)
        try pipeline.addHandler(connection.decoder, position: .after(connection))
        connections.add(connection)
    }

    /// Counts a rejected TLS connection and reports it, subject to the rate limit.
    func reportRejectedHandshake(_ address: SocketAddress?, _ reason: String) {
        guard let suppressed = handshakes.recordRejection(second: second) else { return }
        onHandshakeRejected?(String(decoding: ClientAddress.text(address), as: UTF8.self), reason, suppressed)
    }

    func remove(_ negotiator: TLSNegotiator) { handshakes.inProgress.remove(negotiator) }

    func remove(_ handler: ProtocolSniffer) { sniffedConnections.remove(handler) }

    func remove(_ connection: HTTP1Connection) { connections.remove(connection) }

    /// Stops accepting, closes idle connections now and busy ones after their response.
    package func drain() {
        isDraining = true
        for channel in channels {
            // Closing a Unix domain socket does not remove its file.
            if case .unixDomainSocket = channel.localAddress, let path = channel.localAddress?.pathname { unlink(path) }
            channel.close(promise: nil)
        }
        channels = []
        for connection in connections.all { connection.drain() }
        for connection in sniffedConnections.all { connection.drain() }
        for negotiator in handshakes.inProgress.all { negotiator.close() }
    }

    /// Closes the HTTP/1 connections that clients keep between requests: idle ones now, and busy ones after their
    /// response.
    package func drainKeptConnections() {
        for connection in connections.all where connection.isReused { connection.drain() }
    }

    /// Closes all connections immediately.
    package func close() {
        drain()
        timer.take()?.cancel()
        for connection in connections.all { connection.close() }
        for connection in sniffedConnections.all { connection.close() }
    }

    private func startTimer() {
        refreshDate()
        timer = loop.repeatTask(every: .seconds(1), tick)
    }

    /// Lets one second pass at once, so that a test of a timeout need not wait for it.
    package func skipSecond() {
        start = start - .seconds(1)
        tick()
    }

    private func tick() {
        second = Int((NIODeadline.now() - start).nanoseconds / 1_000_000_000)
        refreshDate()
        // Closing a connection removes it from its list at once; the loops iterate over copies.
        for connection in connections.all { connection.checkDeadline() }
        for connection in sniffedConnections.all { connection.checkDeadline() }
        for negotiator in handshakes.inProgress.all { negotiator.checkDeadline() }
        if handshakePermits.hasWaiters { TLSNegotiator.replaceStalled(among: handshakes.inProgress.all) }
    }

    var oldestIdle: (any EvictableConnection)? {
        let oldest: [(any EvictableConnection)?] = [
            handshakes.inProgress.oldestIdle, sniffedConnections.oldestIdle, connections.oldestIdle,
        ]
        return oldest.compactMap { $0 }.min { $0.idleSince ?? .distantFuture < $1.idleSince ?? .distantFuture }
    }

    /// Closes `oldestIdle`. Returns false if there is none.
    ///
    /// The evicted connection must stop counting immediately. One that is closed in the tick in which it was accepted
    /// would otherwise stay listed until the next tick and block all others accepted in this one. One that is sent
    /// close_notify would stay until it replies.
    func evictOldestIdle() -> Bool {
        switch oldestIdle {
        case let negotiator as TLSNegotiator:
            remove(negotiator)
            negotiator.close()
        case let sniffer as ProtocolSniffer:
            remove(sniffer)
            sniffer.close()
        case let connection as HTTP1Connection:
            remove(connection)
            connection.closeImmediately()
        default: return false
        }
        return true
    }

    private func reportConnectionLimit() {
        if let lastLimitReportSecond, second - lastLimitReportSecond < Self.limitReportIntervalSeconds { return }
        lastLimitReportSecond = second
        onConnectionLimitReached?()
    }

    private func refreshDate() {
        var time = timespec()
        clock_gettime(CLOCK_REALTIME, &time)
        date = CivilTime(unixSeconds: Int64(time.tv_sec)).httpDate
    }
}
