import Codec
import HTTPTransport
import NIOCore
import Primitives
import Raft

/// The connection state for one peer: the outbound stream, the inbound stream and reconnection. Messages are dropped,
/// not queued, while there is no connection. Confined to the event loop.
///
/// This file handles connecting and disconnecting; `PeerLink+Messages.swift` handles sending.
final class PeerLink: DialedConnectionOwner {
    private enum Phase {
        case waiting(Scheduled<Void>)
        case dialing(DialedConnection)
        case open(DialedConnection, since: NIODeadline)
        /// There is no usable URL, or the link is closed.
        case idle
    }

    let member: MemberID
    /// The inbound stream from the peer.
    var incoming: AcceptedConnection?
    var statistics: PeerStatistics
    /// The URLs to dial: those from the membership, then those that the peer has announced.
    private(set) var urls: [HTTPURL] = []
    /// The URLs from the cluster membership.
    var memberURLs: [HTTPURL] = [] { didSet { updateURLs() } }
    /// The URLs that the peer has announced. They may be newer than the local membership, and if the peer is the
    /// leader, it cannot replicate its move to this member unless this member can respond.
    var announcedURLs: [HTTPURL] = [] { didSet { updateURLs() } }
    let links: PeerLinks
    private var phase = Phase.idle
    /// Set when the peer has been removed or the transport has closed.
    private var isClosed = false
    private var backoff: Backoff
    /// The state of the current pass over `urls`.
    private var urlIndex = 0
    private var refusedURLs = 0
    private var failureDetector = FailureDetector()

    // Messages: see `PeerLink+Messages`.
    var sendQueue = PeerSendQueue()
    var isPumping = false
    /// The channel's unsent bytes, as last queried plus later writes. A query is slow, so it is made once a second, and
    /// before a message is dropped.
    var unsentBytes = 0
    /// The size of the queued message that does not count toward `PeerLimits.maxQueueBytes`; 0 if there is none.
    var hugeMessageBytes = 0
    var silentSeconds = 0
    /// As of the last check: the total bytes that the socket had accepted, and whether there was a backlog.
    var acceptedAtLastCheck = 0
    var hadBacklog = false

    // See `PeerLink+Reverse`.
    /// The latest reverse connections that this member has dialed.
    var offers: [Handshake.Purpose: AcceptedConnection] = [:]
    var offerDelay: Scheduled<Void>?

    init(member: MemberID, links: PeerLinks) {
        self.member = member
        self.links = links
        statistics = PeerStatistics(member: member)
        backoff = Backoff(
            from: .milliseconds(links.limits.minReconnectMilliseconds),
            to: .milliseconds(links.limits.maxReconnectMilliseconds), retriesAtOnce: true)
    }

    var isOpen: Bool { open != nil }

    /// The outbound stream to the peer.
    var open: DialedConnection? {
        if case .open(let connection, _) = phase { connection } else { nil }
    }

    var currentStatistics: PeerStatistics {
        var current = statistics
        if case .open(_, let since) = phase { current.connectedFor = .now() - since }
        current.hasIncoming = incoming != nil
        if let open { current.bytesUnsent = open.unsentBytes + sendQueue.bytes }
        return current
    }

    // MARK: Connecting

    private func updateURLs() {
        let urls = memberURLs + announcedURLs.filter { !memberURLs.contains($0) }
        guard urls != self.urls else { return }
        self.urls = urls
        // Keep the connection: the peer has identified itself, and a member keeps its old address until it restarts.
        if isOpen { return }
        becomeIdle()
        backoff.reset()
        dialFirst()
    }

    /// Ends the outbound stream, or the attempt to open one, without reporting an event.
    private func becomeIdle() {
        switch phase {
        case .dialing(let connection), .open(let connection, _): connection.abandon()
        case .waiting(let task): task.cancel()
        case .idle: break
        }
        phase = .idle
    }

    /// Returns the connection that is to adopt the peer's reverse connection; nil while the outbound stream works.
    func acceptReverseConnection() -> DialedConnection? {
        guard incoming != nil else { return nil }
        if silentSeconds >= links.limits.stalledStreamSeconds { open?.end(.broken("the peer receives nothing")) }
        guard !isOpen, !isClosed else { return nil }
        becomeIdle()
        let connection = DialedConnection(.messages, to: member, at: nil, links: links, owner: self)
        phase = .dialing(connection)
        return connection
    }

    /// Skips the backoff, because the peer has just connected or disconnected.
    func dialNow() {
        guard case .waiting(let task) = phase else { return }
        task.cancel()
        dialFirst()
    }

    private func dialFirst() {
        urlIndex = 0
        refusedURLs = 0
        dial()
    }

    private func dial() {
        guard !isClosed, urls.indices.contains(urlIndex) else {
            phase = .idle
            return
        }
        let connection = DialedConnection(.messages, to: member, at: urls[urlIndex], links: links, owner: self)
        phase = .dialing(connection)
        connection.start()
    }

    /// Schedules a new pass over the URLs, or the next URL of this pass.
    private func dial(in wait: TimeAmount, newRound: Bool) {
        phase = .waiting(
            links.loop.assumeIsolated().scheduleTask(in: wait) { newRound ? self.dialFirst() : self.dial() })
    }

    func connectionOpened(_ connection: DialedConnection) {
        guard case .dialing(let dialed) = phase, dialed === connection else { return }
        phase = .open(connection, since: .now())
        dropQueuedMessages()
        failureDetector.connected()
        statistics.connectsTotal += 1
        sendTime()
        sendAddresses()
        scheduleOffer()
        if connection.isReverse { links.logEvent(.reversed(member)) }
        links.logEvent(.active(member))
        links.event(.linkUp(member))
    }

    func connectionEnded(_ connection: DialedConnection, _ end: ConnectionEnd) {
        switch phase {
        case .dialing(let dialed) where dialed === connection: dialFailed(connection, end)
        case .open(let open, let since) where open === connection:
            if NIODeadline.now() - since >= .seconds(1) { backoff.reset() }
            dropQueuedMessages()
            failureDetector.disconnected(isAnotherOpen: incoming != nil)
            dial(in: nextReconnectDelay(), newRound: true)
            guard !isClosed else { return }
            links.logEvent(.inactive(member, reason: end.text))
            links.event(.linkLost(member, .outgoing))
        case .waiting, .dialing, .open, .idle: return
        }
    }

    /// The jitter keeps members that were disconnected together from retrying in lockstep.
    private func nextReconnectDelay() -> TimeAmount {
        TimeAmount(backoff.recordFailure() * Double.random(in: 0.75...1.25))
    }

    private func dialFailed(_ connection: DialedConnection, _ end: ConnectionEnd) {
        guard let url = connection.url else { return dial(in: .zero, newRound: true) }
        urlIndex += 1
        switch end {
        case .notConnected(let error) where error.isRefused: refusedURLs += 1
        // A different member listens at this URL, which counts as a refused connection.
        case .rejected(let rejection, _, _) where rejection.reason == .toMismatch: refusedURLs += 1
        // Fast retries would not change the answer to the handshake.
        case .rejected: backoff.jumpToMaxDelay()
        case .notConnected, .broken, .http, .closed: break
        }
        let isRoundOver = urlIndex >= urls.count
        let isDown = isRoundOver && failureDetector.recordDialRound(allRefused: refusedURLs == urls.count)
        dial(in: isRoundOver ? nextReconnectDelay() : .zero, newRound: isRoundOver)
        report(end, at: url)
        if isDown, !isClosed { links.event(.memberDown(member)) }
    }

    private func report(_ end: ConnectionEnd, at url: HTTPURL) {
        switch end {
        case .rejected(let rejection, let peerCluster, let isLocal):
            links.logEvent(.rejectedBy(member, rejection, peerCluster: peerCluster, local: links.identity))
            if !isLocal, rejection.reason == .senderRemoved { links.event(.removedFromCluster(by: member)) }
            if !isLocal, rejection.reason == .senderTooOld { links.event(.formatTooNew(reportedBy: member)) }
        case .http(let mayBeEtcd): links.logEvent(.answeredWithHTTP(member, url: url.text, mayBeEtcd: mayBeEtcd))
        case .notConnected, .broken, .closed: links.logEvent(.unreachable(member, url: url.text, reason: end.text))
        }
    }

    // MARK: Inbound stream

    func incomingBegan(_ connection: AcceptedConnection) {
        let previous = exchange(&incoming, with: connection)
        failureDetector.connected()
        // The newest connection wins; the peer has abandoned the older one.
        previous?.close()
        // The reverse connection may be that of an earlier process, or of another host that gave this ID.
        if let open, open.isReverse { open.end(.broken("the peer has connected again")) }
        dialNow()
    }

    func incomingEnded(_ connection: AcceptedConnection) {
        guard incoming === connection else { return }
        incoming = nil
        failureDetector.disconnected(isAnotherOpen: isOpen)
        // Dialing at once distinguishes a dead process from a lost connection.
        dialNow()
        scheduleOffer()
        links.event(.linkLost(member, .incoming))
    }

    /// Closes the link without reporting any event.
    func close() {
        isClosed = true
        becomeIdle()
        offerDelay?.cancel()
        offerDelay = nil
        offers = [:]
        dropQueuedMessages()
        incoming.take()?.close()
    }
}
