import Codec
import HTTPTransport
import NIOCore
import Raft
import TLS

/// The transport between this member and all its peers. It may lose, duplicate and reorder messages, never blocks, and
/// makes no protocol decisions.
///
/// Each member dials every other one for its outbound messages; snapshots use separate connections. A member that
/// cannot be dialed opens these connections for its peers (`PeerLink+Reverse.swift`). Confined to `loop`. The owner
/// must call `close()`.
package final class PeerLinks {
    package let loop: any EventLoop
    package let identity: PeerIdentity
    package let limits: PeerLimits

    let handlers: PeerHandlers
    /// Used for URLs with a TLS scheme.
    let tls: TLSPolicy
    /// The directory for incoming snapshots; nil rejects them.
    let transferDirectory: String?
    /// The snapshot that is being received or awaits the owner's reply.
    var receiver: SnapshotReceiver?

    private(set) var peers: [MemberID: PeerLink] = [:]
    /// The entries of `peers` that are not in the local membership, such as members added while this one was down. They
    /// get responses while they stay connected, because one may be the leader, the only source of the new membership.
    private var unknownPeers: Set<MemberID> = []
    private var accepted: [ObjectIdentifier: AcceptedConnection] = [:]
    private var senders: [ObjectIdentifier: SnapshotSender] = [:]
    /// This member's peer URLs from the membership; empty until they are known.
    private(set) var addresses: [String] = []
    private var unflushed: [PeerLink] = []
    private var isFlushScheduled = false
    private var logRateLimiter = LogRateLimiter()
    private var timer: RepeatedTask?
    private var second = 0
    private var snapshotNumber = 0
    private var isClosed = false

    package init(
        loop: any EventLoop, identity: PeerIdentity, transferDirectory: String?, limits: PeerLimits = PeerLimits(),
        tls: TLSPolicy = .system, handlers: PeerHandlers
    ) {
        loop.preconditionInEventLoop()
        self.loop = loop
        self.identity = identity
        self.transferDirectory = transferDirectory
        self.limits = limits
        self.tls = tls
        self.handlers = handlers
        timer = loop.repeatTask(every: .seconds(1), tick)
    }

    /// The value for `Listener.secondaryProtocol` on the peer port.
    package var secondaryProtocol: SecondaryProtocol {
        SecondaryProtocol(preface: Handshake.preface) { [weak self] channel, _ in
            guard let self else { throw ChannelError.operationUnsupported }
            try self.add(AcceptedConnection(links: self), to: channel)
        }
    }

    func add(_ connection: AcceptedConnection, to channel: any Channel) throws {
        guard !isClosed, accepted.count < PeerLimits.maxAcceptedConnections || evictHandshakingConnection() else {
            throw ChannelError.operationUnsupported
        }
        try channel.pipeline.syncOperations.addHandler(connection)
        accepted[ObjectIdentifier(connection)] = connection
    }

    /// Closes the oldest connection that has not completed its handshake, to admit a new one.
    private func evictHandshakingConnection() -> Bool {
        accepted.values.filter(\.isHandshaking).max { $0.silentSeconds < $1.silentSeconds }?.close()
        return accepted.count < PeerLimits.maxAcceptedConnections
    }

    /// A placeholder for the listener until the links exist. It closes peer connections at once, so that the peer
    /// retries.
    package static var unavailable: SecondaryProtocol {
        SecondaryProtocol(preface: Handshake.preface) { _, _ in throw ChannelError.operationUnsupported }
    }

    // MARK: Membership

    /// Dials new peers, closes both directions for peers that are no longer listed, and updates the URLs for future
    /// connections. A peer's URLs are tried in turn. If the list includes this member, its URLs are announced to all
    /// peers, because one that was down when this member moved could not respond otherwise.
    ///
    /// - Parameter removed: Former and outdated members, whose incoming connections are closed.
    package func setPeers(_ list: [(MemberID, urls: [String])], removed: Set<MemberID> = []) {
        loop.assertInEventLoop()
        guard !isClosed else { return }
        if let localURLs = list.first(where: { $0.0 == identity.member })?.urls, localURLs != addresses {
            addresses = localURLs
            for link in peers.values { link.sendAddresses() }
        }
        let wanted = list.filter { $0.0 != identity.member && $0.0 != .none }
        let ids = Set(wanted.map(\.0))
        unknownPeers.subtract(ids)
        unknownPeers.subtract(removed)
        for (member, link) in peers where !ids.contains(member) && !unknownPeers.contains(member) {
            peers[member] = nil
            link.close()
            for connection in accepted.values where connection.member == member { connection.close() }
            logRateLimiter.reset(member)
        }
        for connection in accepted.values where connection.member != .none && removed.contains(connection.member) {
            connection.close()
        }
        for (member, urls) in wanted {
            let link = peers[member] ?? PeerLink(member: member, links: self)
            if peers[member] == nil {
                peers[member] = link
                // The peer may have connected before it was added.
                if let connection = accepted.values.first(where: { $0.member == member && $0.isForMessages }) {
                    link.incomingBegan(connection)
                }
            }
            link.memberURLs = urls.compactMap { parseURL($0, of: member) }
        }
    }

    private func parseURL(_ text: String, of member: MemberID) -> HTTPURL? {
        do {
            return try HTTPURL(parsing: text)
        } catch {
            logEvent(.unusableURL(member, url: text, reason: "\(error)"))
            return nil
        }
    }

    /// Whether the outbound stream to the peer is open.
    package func isConnected(_ member: MemberID) -> Bool { peers[member]?.isOpen ?? false }

    /// Sorted by member ID.
    package var statistics: [PeerStatistics] {
        peers.values.map(\.currentStatistics).sorted { $0.member < $1.member }
    }

    // MARK: Messages

    /// Queues a message until the end of the event-loop tick. It is dropped if there is no connection or the queue is
    /// full.
    package func send(_ message: PeerMessage) {
        loop.assertInEventLoop()
        peers[message.to]?.send(message)
    }

    /// Sends queued messages now. This is optional, and spares a caller that has finished sending the wait for the
    /// scheduled flush.
    package func flush() {
        guard !unflushed.isEmpty else { return }
        var links = exchange(&unflushed, with: [])
        for link in links { link.flush() }
        links.removeAll(keepingCapacity: true)
        if unflushed.isEmpty { swap(&links, &unflushed) }
    }

    /// Sends the cluster time to all peers, if this member is its source. It is also sent on each new connection and
    /// once a second.
    package func broadcastTime() { for link in peers.values { link.sendTime() } }

    /// Notifies connected peers that this member can write again (`PeerEvent.diskSpaceAvailable`).
    package func broadcastDiskSpaceAvailable() { for link in peers.values { link.signal(.diskSpaceAvailable) } }

    func needsFlush(_ link: PeerLink) {
        if unflushed.contains(where: { $0 === link }) { return }
        unflushed.append(link)
        guard !isFlushScheduled else { return }
        isFlushScheduled = true
        loop.assumeIsolated().execute {
            self.isFlushScheduled = false
            self.flush()
        }
    }

    // MARK: Snapshots

    /// Sends a snapshot on a separate connection. `source` must stay open until `completion` is called, once, on the
    /// event loop.
    package func sendSnapshot(
        to member: MemberID, _ header: SnapshotHeader, source: CopySource,
        completion: @escaping (SnapshotOutcome) -> Void
    ) {
        guard !isClosed else { return completion(.failed("stopped")) }
        let sender = SnapshotSender(links: self, to: member, header, source: source, completion)
        senders[ObjectIdentifier(sender)] = sender
        sender.start()
    }

    func removeSender(_ sender: SnapshotSender) { senders[ObjectIdentifier(sender)] = nil }

    /// Returns a number that makes the name of an incoming snapshot unique within this process.
    func nextSnapshotNumber() -> Int {
        snapshotNumber += 1
        return snapshotNumber
    }

    // MARK: Connection callbacks

    /// Validates a handshake that should come from `expected`. Returns nil to accept it.
    func rejection(of handshake: Handshake, expected: MemberID) -> HandshakeRejection? {
        if handshake.protocolVersion != Handshake.protocolVersion {
            return HandshakeRejection(
                .incompatibleVersion,
                "incompatible version: protocol \(handshake.protocolVersion), local \(Handshake.protocolVersion)")
        }
        if handshake.cluster != identity.cluster { return HandshakeRejection(.clusterMismatch, "cluster ID mismatch") }
        if identity.isOfAnotherImport(than: handshake.importID) {
            return HandshakeRejection(
                .other,
                "the two members are from different imports of etcd; replace the one on which the import was not undone"
            )
        }
        if handshake.to != identity.member || handshake.from != expected || handshake.from == identity.member
            || handshake.from == .none
        {
            return HandshakeRejection(.toMismatch, "to field mismatch")
        }
        return handlers.accept(handshake)
    }

    /// The outbound connection that is to adopt the reverse connection of a validated peer; nil declines it.
    func connection(accepting offer: Handshake) -> DialedConnection? {
        if offer.purpose == .reverseMessages { return peers[offer.from]?.acceptReverseConnection() }
        return senders.values.filter { $0.member == offer.from }.compactMap(\.connection).first(
            where: \.awaitsReverseConnection)
    }

    func inboundConnectionEnded(_ connection: AcceptedConnection) {
        accepted[ObjectIdentifier(connection)] = nil
        let member = connection.member
        guard let link = peers[member] else { return }
        link.incomingEnded(connection)
        if link.incoming == nil, unknownPeers.remove(member) != nil {
            peers[member] = nil
            link.close()
        }
    }

    func maxFrameBytes(of member: MemberID) -> Int {
        peers[member] == nil ? min(limits.maxFrameBytes, PeerLimits.maxUnknownPeerFrameBytes) : limits.maxFrameBytes
    }

    func handleMessages(_ messages: [PeerMessage], on connection: AcceptedConnection) {
        let member = connection.member
        var valid = messages
        if !valid.allSatisfy({ $0.from == member && $0.to == identity.member }) {
            valid.removeAll { $0.from != member || $0.to != identity.member }
            logEvent(.misdirected(member))
        }
        if let link = peers[member] {
            link.statistics.messagesReceived += UInt64(valid.count)
            link.statistics.appendsReceived += UInt64(valid.count(where: \.isAppend))
        }
        if !valid.isEmpty { handlers.received(valid, member) }
    }

    func event(_ event: PeerEvent) { if !isClosed { handlers.event(event) } }

    package func logEvent(_ logEvent: PeerLogEvent) {
        guard !isClosed else { return }
        if logRateLimiter.shouldLog(logEvent, at: second, seconds: limits.logIntervalSeconds) { handlers.log(logEvent) }
    }

    func handleAddresses(_ addresses: [String], on connection: AcceptedConnection) {
        let member = connection.member
        if peers[member] == nil, unknownPeers.count < PeerLimits.maxUnknownPeers {
            let link = PeerLink(member: member, links: self)
            unknownPeers.insert(member)
            peers[member] = link
            link.incomingBegan(connection)
        }
        if let link = peers[member] { link.announcedURLs = addresses.compactMap { parseURL($0, of: member) } }
    }

    // MARK: Timer and shutdown

    private func tick() {
        second += 1
        for link in peers.values { link.checkAndPing() }
        for connection in accepted.values { connection.checkDeadline() }
        for link in peers.values { link.offerIfUnheard() }
        for sender in senders.values { sender.checkDeadline() }
        receiver?.checkDeadline()
    }

    /// Closes all connections and fails snapshot transfers. No further events are reported or logged.
    package func close() {
        guard !isClosed else { return }
        isClosed = true
        timer.take()?.cancel()
        for link in peers.values { link.close() }
        peers = [:]
        for connection in accepted.values { connection.close() }
        for sender in senders.values { sender.cancel() }
        receiver?.abandonIfInterrupted("stopped")
        unflushed = []
    }
}
