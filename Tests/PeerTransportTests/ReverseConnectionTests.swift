import Codec
import NIOCore
import Raft
import TLS
import TestSupport
import Testing

@testable import PeerTransport

@Suite("Reverse connections")
struct ReverseConnectionTests {
    private let directory = TransferDirectory()
    private let refusingURL = "http://127.0.0.1:1"
    private let id = MemberID(2)

    /// Two members, of which the first dials `url` for the second.
    private func pair(_ url: String) throws -> (TestMember, TestMember) {
        let one = try TestMember(1)
        let hidden = try TestMember(2, directory: directory.path, offersConnections: true)
        try one.onLoop { $0.record.time = 7 }
        try one.setPeers([(id, [url])])
        return (one, hidden)
    }

    private func expectSnapshotDelivery(from one: TestMember, to two: TestMember) throws {
        let bytes = [UInt8](repeating: 7, count: 600_000)
        let source = CopySource(size: UInt64(bytes.count), read: { Array(bytes[Int($0)..<Int($0) + $1]) }, close: {})
        let header = SnapshotHeader(
            position: LogPosition(index: 3, term: 2), term: 5, configuration: Configuration(voters: [id]),
            stateHash: "ab")
        try one.onLoop { state in
            state.links.sendSnapshot(to: id, header, source: source) { state.record.outcomes.append($0) }
        }
        #expect(try one.eventually { $0.record.outcomes == [.delivered] })
        let path = try #require(try two.onLoop { $0.record.snapshots.first?.path })
        #expect(TransferDirectory.read(path) == bytes)
    }

    private func offer(_ purpose: Handshake.Purpose, to member: TestMember, cluster: UInt64 = 0xc1) throws -> RawClient
    {
        let identity = PeerIdentity(
            cluster: ClusterID(cluster), member: id,
            program: .init(release: "1.0.0", etcdVersion: "3.5.0", latestFormat: 1))
        let client = try member.client()
        client.send(Handshake.preface)
        client.send(Frame.wrap(.handshake, Handshake(purpose, from: identity, to: member.id).encode))
        return client
    }

    @Test(arguments: [false, true])
    func memberThatCannotBeDialedReceivesEverything(isPortSilent: Bool) throws {
        let silent = try RawServer()
        defer { withExtendedLifetime(silent) {} }
        let (one, hidden) = try pair(isPortSilent ? silent.url : refusingURL)
        try hidden.setPeers(one)
        try #require(try one.isConnected(hidden))
        let message = append(1, bytes: 200_000, from: one.id, to: id)
        try one.send(message)
        #expect(try hidden.eventually { $0.record.messages == [message] && $0.record.receivedTimes.first == 7 })
        try expectSnapshotDelivery(from: one, to: hidden)
        #expect(try one.onLoop { $0.record.events } == [.linkUp(id)])
    }

    @Test func refusalMeansDownOnlyWhenBothConnectionsHaveClosed() throws {
        let (one, hidden) = try pair(refusingURL)
        try hidden.setPeers(one)
        try #require(try one.isConnected(hidden))
        try hidden.onLoop { $0.links.peers[one.id]?.incoming?.close() }
        #expect(try one.eventually { $0.links.statistics[0].connectsTotal == 2 })
        try hidden.onLoop { $0.links.peers[one.id]?.open?.end(.closed) }
        #expect(try one.eventually { $0.links.statistics[0].connectsTotal == 3 })
        #expect(try one.onLoop { !$0.record.events.contains(.memberDown(id)) })
        try hidden.stop()
        #expect(try one.eventually { $0.record.events.last == .memberDown(id) })
    }

    @Test func streamThatDeliversNothingIsReplaced() throws {
        let server = try RawServer()
        defer { withExtendedLifetime(server) {} }
        let (one, hidden) = try pair(server.url)
        try server.accept().replyToHandshake(as: id)
        try #require(try one.isConnected(hidden))
        try one.onLoop { state in for _ in 0..<3 { state.links.peers[id]?.checkAndPing() } }
        try hidden.setPeers(one)
        #expect(try one.eventually { $0.record.logEvents.contains(.reversed(id)) })
        #expect(try one.onLoop { $0.record.logEvents.contains(.inactive(id, reason: "the peer receives nothing")) })
    }

    @Test func workingStreamIsKeptAndSnapshotPassesAPortThatHasClosedSince() throws {
        let one = try TestMember(1)
        let two = try TestMember(2, directory: directory.path)
        try one.setPeers(two)
        try two.setPeers(one)
        try #require(try one.isConnected(two) && two.isConnected(one))
        #expect(try offer(.reverseMessages, to: one).isClosed())
        #expect(try offer(.reverseSnapshot, to: one).isClosed())
        try one.setPeers([(id, [refusingURL])])
        try expectSnapshotDelivery(from: one, to: two)
        #expect(try one.onLoop { $0.record.events } == [.linkUp(id)])
    }

    @Test(arguments: [("http", false), ("https", true), ("https", false)])
    func memberThatRequiresCertificatesOffersOnlyToAVerifiedOrAPlainMember(scheme: String, trustsAnyServer: Bool) throws
    {
        var settings = TLSSettings()
        settings.requiresCertificate = true
        settings.trustsAnyServer = trustsAnyServer
        let one = try TestMember(1, tls: TLSPolicy(settings))
        try one.setPeers([(id, ["\(scheme)://127.0.0.1:1"])])
        try one.onLoop { $0.links.peers[id]?.offer(.reverseMessages) }
        #expect(try one.onLoop { $0.links.peers[id]?.offers.count } == (trustsAnyServer ? 0 : 1))
    }

    @Test func memberThatRequiresCertificatesOffersNothingToAPlainURLThatIsOnlyAnnounced() throws {
        var settings = TLSSettings()
        settings.requiresCertificate = true
        let one = try TestMember(1, tls: TLSPolicy(settings))
        try one.setPeers([(id, [refusingURL])])
        let offers = try one.onLoop { state -> Int? in
            guard let link = state.links.peers[id] else { return nil }
            link.announcedURLs = link.memberURLs
            link.memberURLs = []
            link.offer(.reverseMessages)
            return link.offers.count
        }
        #expect(offers == 0)
    }

    @Test func offerOfAnotherClusterOrOfARemovedMemberIsDeclined() throws {
        let (one, _) = try pair(refusingURL)
        let stream = try one.client()
        defer { withExtendedLifetime(stream) {} }
        _ = try stream.performHandshake(.messages, as: 2, to: one)
        #expect(try offer(.reverseMessages, to: one).frame().first == FrameKind.handshake.rawValue)
        #expect(try offer(.reverseMessages, to: one, cluster: 7).isClosed())
        try one.onLoop { $0.record.rejections[id] = HandshakeRejection(.senderRemoved, "removed member") }
        #expect(try offer(.reverseMessages, to: one).isClosed())
    }
}
