import Codec
import NIOCore
import PeerTransport
import Raft
import ReplicaCore
import Storage

/// Communication with the other members.
extension ReplicaService {
    func startPeers() {
        let service = Weak(self)
        let handlers = PeerHandlers(
            accept: { handshake in service.value?.checkHandshake(of: handshake) },
            received: { messages, _ in service.value?.receive(messages) },
            event: { event in
                guard let service = service.value else { return }
                service.performOrDeferUpdate { service.handlePeerEvent(event) }
            },
            log: { event in
                if case .snapshotReceiveFailed(let member, _) = event {
                    service.value?.metrics.recordSnapshotReceived(from: member, at: WallClock.monotonic, succeeded: false)
                }
                service.value?.logEvent(.peer(event))
            },
            clock: { service.value?.leaderTime },
            clockReceived: { time, member in service.value?.handleLeaderTime(time, from: member) },
            snapshotOffered: { header, member in service.value?.admit(header, from: member) },
            snapshotReceived: { header, from, path, reply in
                if let service = service.value { service.verifySnapshot(header, from, path, reply) } else { reply("stopped") }
            })
        links = PeerLinks(
            loop: loop,
            identity: PeerIdentity(
                cluster: identity.cluster, member: identity.member, serverVersion: configuration.serverVersion,
                minimumVersion: configuration.minimumClusterVersion),
            transferDirectory: directory.transfer, tls: configuration.peerTLS, handlers: handlers)
        let loop = loop
        let fetcher = LogFetcher(log: directory.log, loop: loop, fail: fail) { message, payloads in
            loop.assertInEventLoop()
            service.value?.handleFetched(message, fetched: payloads)
        }
        WorkerThread(name: "fetch") { fetcher.run() }.detach()
        self.fetcher = fetcher
        updatePeers()
        // Delay the exit, because other members may still need to learn what was just applied.
        if membership.isLocalRemovalApplied { exitAfterRemoval(after: .milliseconds(200)) }
    }

    func updatePeers() {
        let peers = membership.peers
        links?.setPeers(peers.list, removed: peers.removed)
    }

    /// The nanoseconds for which each connected peer has been continuously connected.
    var connections: [MemberID: Int64] {
        var connections: [MemberID: Int64] = [:]
        for peer in links?.statistics ?? [] { connections[peer.member] = peer.connectedFor?.nanoseconds }
        return connections
    }

    // MARK: Messages

    func send(_ messages: [PeerMessage]) {
        guard !messages.isEmpty, let links else { return }
        for message in messages {
            if case .stateReport = message, !auth.supports(.stateReports, message.to) { continue }
            subscribeToResults(of: message)
            links.send(message)
        }
    }

    private func handleFetched(_ message: Message, fetched payloads: [EntryPayload]?) {
        guard !diskState.isStopping else { return }
        performUpdate { step(.fetched(message, payloads)) }
    }

    private func receive(_ messages: [PeerMessage]) {
        guard !diskState.isStopping else { return }
        performUpdate {
            for message in messages where !handleServiceMessage(message) {
                step(.received(correctingTimestamps(withoutClosedWrites(message))))
            }
        }
    }

    private func checkHandshake(of handshake: Handshake) -> HandshakeRejection? {
        if let rejection = membership.checkHandshake(of: handshake) { return rejection }
        auth.recordFeatures(handshake, isKnown: membership.isKnown)
        return nil
    }

    private func handlePeerEvent(_ event: PeerEvent) {
        guard !diskState.isStopping else { return }
        switch event {
        case .linkUp(let member):
            decideClusterVersion()
            endSnapshotBackoff(to: member)
        case .diskSpaceAvailable(let member): endSnapshotBackoff(to: member)
        case .linkLost(let member, _): step(.linkLost(member))
        case .memberDown(let member): step(.memberDown(member))
        // Only a known member can make this one exit permanently.
        case .removedFromCluster(let member): if membership.isKnown(member) { exitAfterRemoval(after: nil) }
        }
    }

    // MARK: Membership

    func updateMembership(_ members: [Member]) {
        membership.update(members)
        updatePeers()
        // Delay the exit, because other members may still need to learn what was just applied.
        if membership.isLocalRemovalApplied { exitAfterRemoval(after: .milliseconds(200)) }
    }

    /// Exits because this member was removed from the cluster.
    ///
    /// A member that learns this from a peer exits at once (`time` is nil). Together with another member that does not know yet,
    /// it could otherwise form a quorum of the old configuration and acknowledge writes that the cluster will never see.
    private func exitAfterRemoval(after time: TimeAmount?) {
        guard !diskState.isStopping, membership.markRemoved() else { return }
        logEvent(.removed)
        guard let time else { return onRemoved() }
        let service = NIOLoopBound(self, eventLoop: loop)
        loop.scheduleTask(in: time) { service.value.onRemoved() }
    }
}

/// A weak reference to the service. Confined to the service's event loop.
///
/// `@unchecked Sendable`: the service is Sendable, and the reference is never reassigned.
private final class Weak: @unchecked Sendable {
    private(set) weak var value: ReplicaService?

    init(_ value: ReplicaService) { self.value = value }
}
