import Codec
import HTTPTransport
import Manual
import Members
import NIOCore
import PeerTransport
import Raft
import Recovery
import Synchronization

/// Tries the peer handshake with the other members of an import, in both directions. It is the real transport, which ends each
/// connection once the peer has identified itself. Used on the main thread.
final class HandshakeProbe {
    struct Findings {
        /// The members with which a handshake was exchanged, in either direction.
        var reached: Set<UInt64> = []
        /// The latest failure, by member and URL. A rejection has an empty URL.
        var failures: [UInt64: [String: PeerLogEvent]] = [:]

        func failures(of member: UInt64) -> [PeerLogEvent] {
            failures[member, default: [:]].sorted { $0.key < $1.key }.map(\.value)
        }
    }

    private final class Recorder: Sendable {
        let findings = Mutex(Findings())

        /// A host that dials in can invent member IDs.
        private static let maxMembers = 1024

        func record(reached member: MemberID) {
            findings.withLock { if $0.reached.count < Self.maxMembers { $0.reached.insert(member.value) } }
        }

        func record(_ event: PeerLogEvent) {
            let url: String
            switch event {
            case .rejectedBy(let member, let rejection, _, _):
                // These come from the right member. The replica acts on them.
                if [.busy, .senderRemoved, .senderTooOld].contains(rejection.reason) { return record(reached: member) }
                url = ""
            case .unreachable(_, let text, _), .unusableURL(_, let text, _), .answeredWithHTTP(_, let text, _): url = text
            default: return
            }
            findings.withLock { $0.failures[event.member.value, default: [:]][url] = event }
        }
    }

    private let recorder: Recorder
    private let links: NIOLoopBound<PeerLinks>

    /// - Parameter listen: Installs the protocol on the peer port. Runs on the event loop.
    init(as own: ImportVote, client: PeerClient, listen: @escaping @Sendable (SecondaryProtocol) -> Void) throws {
        let recorder = Recorder()
        let program = MemberProgram(release: BuildVersion.etclite, etcdVersion: BuildVersion.etcdCompatibility)
        let identity = PeerIdentity(cluster: ClusterID(own.cluster), member: MemberID(own.member), program: program)
        self.recorder = recorder
        links = try client.loop.submit { () -> NIOLoopBound<PeerLinks> in
            var limits = PeerLimits()
            (limits.localAddress, limits.logIntervalSeconds) = (client.localAddress, 0)
            let reason = "it is importing etcd's data"
            let handlers = PeerHandlers(
                accept: { handshake in
                    recorder.record(reached: handshake.from)
                    return HandshakeRejection(.busy, reason)
                }, received: { _, _ in }, event: { _ in }, log: { recorder.record($0) }, snapshotOffered: { _, _ in reason },
                snapshotReceived: { _, _, _, reply in reply(reason) })
            let links = PeerLinks(
                loop: client.loop, identity: identity, transferDirectory: nil, limits: limits, tls: client.tls, handlers: handlers
            )
            listen(links.secondaryProtocol)
            return NIOLoopBound(links, eventLoop: client.loop)
        }.wait()
    }

    var findings: Findings { recorder.findings.withLock { $0 } }

    /// Keeps dialing these members, until the next call. The URLs of a member that is listed several times are combined.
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
