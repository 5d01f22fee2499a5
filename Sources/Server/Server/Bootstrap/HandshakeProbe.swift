import Codec
import HTTPTransport
import Members
import NIOConcurrencyHelpers
import NIOCore
import OperatorText
import PeerTransport
import Raft
import Recovery

/// Tries the peer handshake with the other members of an import, in both directions. It is the real transport, which
/// ends each connection once the peer has identified itself. Used on the main thread.
final class HandshakeProbe {
    struct Findings {
        /// The members with which a handshake was exchanged, in either direction.
        var reached: Set<UInt64> = []
        /// The latest failure, by member and URL. A rejection has an empty URL.
        var failures: [UInt64: [String: PeerLogEvent]] = [:]

        func failures(of member: UInt64) -> [PeerLogEvent] {
            failures[member, default: [:]].sorted { $0.key < $1.key }.map(\.value)
        }

        /// A host that dials in can invent member IDs.
        private static let maxMembers = 1024

        mutating func record(reached member: MemberID) {
            if reached.count < Self.maxMembers { reached.insert(member.value) }
        }

        mutating func record(_ event: PeerLogEvent) {
            let url: String
            switch event {
            case .rejectedBy(let member, let rejection, _, _):
                // These come from the right member. The replica acts on them.
                if [.busy, .senderRemoved, .senderTooOld].contains(rejection.reason) { return record(reached: member) }
                url = ""
            case .unreachable(_, let text, _), .unusableURL(_, let text, _), .answeredWithHTTP(_, let text, _):
                url = text
            default: return
            }
            failures[event.member.value, default: [:]][url] = event
        }
    }

    private let state = NIOLockedValueBox(Findings())
    private let links: NIOLoopBound<PeerLinks>

    /// - Parameter listen: Installs the protocol on the peer port. Runs on the event loop.
    init(as own: ImportVote, client: PeerClient, listen: @escaping @Sendable (SecondaryProtocol) -> Void) throws {
        let program = MemberProgram(release: BuildVersion.etclite, etcdVersion: BuildVersion.etcdCompatibility)
        let identity = PeerIdentity(cluster: ClusterID(own.cluster), member: MemberID(own.member), program: program)
        links = try client.loop.submit { [state] () -> NIOLoopBound<PeerLinks> in
            var limits = PeerLimits(electionMilliseconds: client.electionMilliseconds)
            limits.localAddress = client.localAddress
            limits.logIntervalSeconds = 0
            let reason = "it is importing etcd's data"
            let handlers = PeerHandlers(
                accept: { handshake in
                    state.withLockedValue { $0.record(reached: handshake.from) }
                    return HandshakeRejection(.busy, reason)
                }, received: { _, _ in }, event: { _ in }, log: { event in state.withLockedValue { $0.record(event) } },
                snapshotOffered: { _, _ in reason }, snapshotReceived: { _, _, _, reply in reply(reason) })
            let links = PeerLinks(
                loop: client.loop, identity: identity, transferDirectory: nil, limits: limits, tls: client.tls,
                handlers: handlers
            )
            listen(links.secondaryProtocol)
            return NIOLoopBound(links, eventLoop: client.loop)
        }.wait()
    }

    var findings: Findings { state.withLockedValue { $0 } }

    /// Keeps dialing these members, until the next call. The URLs of a member that is listed several times are
    /// combined.
    func dial(_ peers: [ImportVote.Peer]) {
        let urls = Dictionary(grouping: peers, by: \.id).mapValues { Set($0.flatMap(\.peerURLs)).sorted() }
        links.eventLoop.execute { [links] in links.value.setPeers(urls.map { (MemberID($0.key), urls: $0.value) }) }
    }

    /// Dials the members that have sent these votes, at all URLs that any log has for them.
    func dial(_ others: [ImportVote], besides own: ImportVote) {
        dial(([own] + others).flatMap(\.log.peers).filter { peer in others.contains { $0.member == peer.id } })
    }

    func close() { links.eventLoop.execute { [links] in links.value.close() } }
}
