import Codec
import NIOCore
import Raft
import TLS
import TestCertificates
import TestSupport
import Testing

@testable import PeerTransport

@Suite("Large peer messages: fragmentation and priority")
struct PeerSendQueueTests {
    private let one = MemberID(1)
    private let two = MemberID(2)

    /// Drains the queue and decodes its frames.
    private func frames(_ queue: inout PeerSendQueue) -> [(kind: FrameKind, bytes: [UInt8])] {
        var frames: [(FrameKind, [UInt8])] = []
        while let frame = queue.takeBatch() ?? queue.takeBulk() {
            var input = PeerFrameDecoder()
            input.append(frame)
            guard case .frame(let kind, let body) = input.next(maxBytes: 64 << 20) else { return [] }
            frames.append((kind, body))
        }
        return frames
    }

    @Test("Small messages share a frame in order; large ones follow in parts and are reassembled")
    func smallMessagesBatchAndLargeOnesReassembleInOrder() {
        var queue = PeerSendQueue()
        let small = [append(1, bytes: 100, from: one, to: two), heartbeat(7, from: one, to: two)]
        let large = [
            append(2, bytes: 100_000, from: one, to: two), append(3, bytes: 10, from: one, to: two),
            append(4, bytes: 40_000, from: one, to: two),
        ]
        for message in small + large { queue.add(message, size: PeerMessageCodec.maxSize(of: message)) }
        queue.add(heartbeat(8, from: one, to: two), size: 128)
        #expect(queue.messages == 6 && queue.hasBulk)
        let frames = frames(&queue)
        #expect(queue.bytes == 0 && queue.messages == 0)
        #expect(
            frames.first.map { PeerMessageCodec.decode($0.bytes, from: 1) } == small + [
                heartbeat(8, from: one, to: two)
            ])
        var parts = PartAssembler()
        var received: [PeerMessage] = []
        for frame in frames.dropFirst() {
            switch frame.kind {
            case .messages: received += PeerMessageCodec.decode(frame.bytes, from: 1) ?? []
            case .part:
                #expect(frame.bytes.count <= PeerLimits.partBytes + 2)
                if case .complete(let bytes) = parts.append(frame.bytes, maxBytes: 1 << 20) {
                    received += PeerMessageCodec.decode(bytes) ?? []
                }
            default: Issue.record("\(frame.kind)")
            }
        }
        #expect(received == large)
        #expect(frames.count == 1 + 4 + 1 + 2)
    }

    @Test("Empty, malformed and oversized sequences of parts are rejected")
    func malformedOrOversizedPartsAreRejected() {
        var input = PartAssembler()
        let kind = FrameKind.part.rawValue
        for body in [[kind], [kind, 0], [kind, 1], [kind, 2, 3]] {
            guard case .invalid = input.append(body, maxBytes: 1000) else {
                Issue.record("\(body)")
                continue
            }
        }
        for _ in 0..<9 {
            if case .incomplete = input.append([kind, 0] + [UInt8](repeating: 1, count: 100), maxBytes: 1000) {
                continue
            }
        }
        guard case .invalid = input.append([kind, 0] + [UInt8](repeating: 1, count: 100), maxBytes: 1000) else {
            Issue.record("the size limit was not enforced")
            return
        }
    }

    /// A connected fake peer that has been sent a 10 MiB append and has read none of it.
    private func slowPeer() throws -> (TestMember, RawServer, RawClient) {
        let member = try TestMember(1)
        let server = try RawServer()
        try member.setPeers([(two, [server.url])])
        let peer = try server.accept()
        try peer.replyToHandshake(as: two)
        #expect(try member.eventually { $0.links.isConnected(MemberID(2)) })
        try member.send(append(1, bytes: 10 << 20, from: one, to: two))
        return (member, server, peer)
    }

    @Test("A heartbeat overtakes a 10 MiB append to a slow peer")
    func heartbeatOvertakesLargeAppend() throws {
        let (member, server, peer) = try slowPeer()
        pause(milliseconds: 50)
        try member.send(heartbeat(5, from: one, to: two))
        var bytesBefore = 0
        var kinds: Set<FrameKind> = []
        while true {
            let frame = try peer.frame()
            let kind = try #require(FrameKind(rawValue: frame[0]))
            kinds.insert(kind)
            if kind == .messages { break }
            bytesBefore += frame.count
        }
        #expect(kinds.contains(.part) && bytesBefore < 10 << 20)
        withExtendedLifetime(server) {}
    }

    @Test("A heartbeat overtakes a large append on a link with TLS too")
    func heartbeatOvertakesLargeAppendWithTLS() throws {
        let directory = try TemporaryDirectory()
        try TestAuthority().issue("peer", hosts: ["127.0.0.1"]).write(to: directory.path, as: "peer")
        var settings = TLSSettings()
        settings.certificateFile = directory.path + "/peer.pem"
        settings.keyFile = directory.path + "/peer-key.pem"
        settings.trustsAnyServer = true
        let tls = try TLSPolicy(settings)
        let sender = try TestMember(1, tls: tls)
        let receiver = try TestMember(2, security: .encrypted(tls))
        try sender.setPeers([(two, ["https://127.0.0.1:\(receiver.port)"])])
        #expect(try sender.isConnected(receiver))
        let large = append(1, bytes: 2 << 20, from: one, to: two)
        let small = heartbeat(5, from: one, to: two)
        try sender.onLoop { state in
            state.links.send(large)
            state.links.flush()
            state.links.send(small)
        }
        #expect(try receiver.eventually { $0.record.messages.count == 2 })
        #expect(try receiver.onLoop { $0.record.messages.map(\.isAppend) } == [false, true])
        withExtendedLifetime((directory, sender)) {}
    }

    @Test("Invalid parts close the connection")
    func invalidPartsCloseConnection() throws {
        let member = try TestMember(2)
        for body in [[FrameKind.part.rawValue, 7, 1], [FrameKind.part.rawValue, 1, 99, 99, 99]] as [[UInt8]] {
            let client = try member.client()
            #expect(try client.performHandshake(.messages, as: 1, to: member)?.rejection == nil)
            client.send(Frame.wrap(body))
            #expect(try client.isClosed())
        }
    }

    @Test("A growing backlog does not count as progress for a peer that reads nothing")
    func growingBacklogDoesNotKeepStalledPeerAlive() throws {
        var limits = PeerLimits()
        limits.idleTimeoutSeconds = 2
        let member = try TestMember(1, limits: limits)
        let server = try RawServer()
        try member.setPeers([(two, [server.url])])
        let peer = try server.accept()
        try peer.replyToHandshake(as: two)
        #expect(try member.eventually { $0.links.isConnected(MemberID(2)) })
        for number in 1...400 as ClosedRange<UInt64>
        where try !member.onLoop({ $0.record.events.contains(.linkLost(MemberID(2), .outgoing)) }) {
            try member.send(append(number, bytes: 200_000, from: one, to: two))
            pause(milliseconds: 50)
        }
        #expect(try member.onLoop { $0.record.events.contains(.linkLost(MemberID(2), .outgoing)) })
        withExtendedLifetime(peer) {}
    }
}

@Suite("Re-entrant calls from peer handlers")
struct ReentranceTests {
    @Test("Handlers may remove and add peers while frames are read, and close the transport on linkLost")
    func handlersMayChangePeersAndCloseLinks() throws {
        let one = try TestMember(1)
        let two = try TestMember(2)
        try one.setPeers(two)
        try two.setPeers(one)
        #expect(try one.isConnected(two) && two.isConnected(one))
        let url = one.url
        let first = one.id
        let second = two.id
        try two.onLoop { state in
            state.record.onReceived = { [links = state.links] in
                links.send(heartbeat(1, from: second, to: first))
                links.setPeers([])
                links.setPeers([(first, urls: [url])])
                links.send(heartbeat(2, from: second, to: first))
            }
        }
        try one.onLoop { state in
            state.record.onEvent = { [links = state.links] event in
                if case .linkLost = event { links.close() }
            }
            // Many frames in one flush.
            for number in 1...50 as ClosedRange<UInt64> {
                state.links.send(append(number, bytes: 60_000, from: first, to: second))
            }
            state.links.flush()
        }
        #expect(
            try one.eventually { state in
                state.record.events.contains { if case .linkLost = $0 { true } else { false } }
            })
        #expect(try two.onLoop { $0.record.messageCount } >= 1)
        #expect(try two.eventually { !$0.links.isConnected(first) })
    }
}

@Suite("Peer failure detection")
struct FailureDetectorTests {
    @Test("A peer is reported down once per outage, after it was up, disconnected and closed on every address")
    func peerIsReportedDownOncePerOutage() {
        var detector = FailureDetector()
        var results = [detector.recordDialRound(allRefused: true)]
        for _ in 0..<2 {
            detector.connected()
            results.append(detector.recordDialRound(allRefused: true))
            detector.disconnected(isAnotherOpen: true)
            results.append(detector.recordDialRound(allRefused: true))
            detector.disconnected(isAnotherOpen: false)
            // An address that does not respond proves nothing.
            results.append(detector.recordDialRound(allRefused: false))
            results.append(detector.recordDialRound(allRefused: true))
            results.append(detector.recordDialRound(allRefused: true))
        }
        let cycle = [false, false, false, true, false]
        #expect(results == [false] + cycle + cycle)
    }
}
