import Codec
import NIOCore
import Raft
import Testing

@testable import PeerTransport

@Suite("Messages between members")
struct MessageTests {
    @Test("Messages arrive intact and in order in both directions, and are counted")
    func messagesArriveInOrderBothWaysAndAreCounted() throws {
        let one = try TestMember(1)
        let two = try TestMember(2)
        try one.setPeers(one, two)
        try two.setPeers(one, two)
        #expect(try one.isConnected(two) && two.isConnected(one))
        let outbound = (1...200).map { heartbeat($0, from: one, to: two) }
        let inbound = (1...200).map { heartbeat($0, from: two, to: one) }
        try one.onLoop { state in for message in outbound { state.links.send(message) } }
        for message in inbound { try two.send(message) }
        #expect(try two.eventually { $0.record.messages.count == 200 && $0.record.messages == outbound })
        #expect(try one.eventually { $0.record.messages.count == 200 && $0.record.messages == inbound })

        let sent = try one.onLoop { $0.links.statistics }
        #expect(sent.map(\.member) == [two.id])
        #expect(
            sent.first?.messagesSent == 200 && sent.first?.messagesReceived == 200 && sent.first?.messagesDropped == 0)
        #expect(sent.first?.hasIncoming == true && sent.first?.connectedFor != nil && sent.first?.connectsTotal == 1)
        // Messages of one tick share a frame; sent singly, each needs its own frame header.
        let other = try two.onLoop { $0.links.statistics }
        #expect((sent.first?.bytesSent ?? .max) + 199 * 9 == other.first?.bytesSent)
        #expect(try one.onLoop { $0.record.events } == [.linkUp(two.id)])
        let id = two.id
        #expect(try one.onLoop { $0.links.isConnected(id) })
        #expect(try one.onLoop { $0.links.isConnected(MemberID(9)) } == false)
        #expect(try one.eventually { ($0.links.statistics.first?.roundTrips.count ?? 0) > 0 })
    }

    @Test("The cluster time is sent on connecting, before any message, and then periodically")
    func clusterTimeIsSentOnConnectAndPeriodically() throws {
        let one = try TestMember(1)
        let two = try TestMember(2)
        try one.onLoop { $0.record.time = -7 }
        try one.setPeers(two)
        try two.setPeers(one)
        #expect(try one.isConnected(two) && two.isConnected(one))
        try one.send(heartbeat(1, from: one, to: two))
        #expect(try two.eventually { !$0.record.messages.isEmpty })
        #expect(try two.onLoop { $0.record.receivedTimes.first } == -7)
        #expect(try two.eventually { $0.record.receivedTimes.count > 1 })
        try one.onLoop { state in
            state.record.time = 8
            state.links.broadcastTime()
        }
        #expect(try two.eventually { $0.record.receivedTimes.contains(8) })
        #expect(
            try one.onLoop { $0.record.receivedTimes.isEmpty }, "a member that is not the time source sends no time")
    }

    @Test("A 10 MiB entry and many 1 MiB entries arrive in order")
    func largeMessagesArriveInOrder() throws {
        let one = try TestMember(1)
        let two = try TestMember(2)
        try one.setPeers(two)
        try two.setPeers(one)
        #expect(try one.isConnected(two))
        let messages =
            [append(1, bytes: 10 << 20, from: one.id, to: two.id)]
            + (2..<12).map { append($0, bytes: 1 << 20, from: one.id, to: two.id) } + [heartbeat(1, from: one, to: two)]
        try one.onLoop { state in for message in messages { state.links.send(message) } }
        #expect(try two.eventually { $0.record.messages.count == messages.count })
        // Appends keep their order, while small messages overtake them.
        #expect(try two.onLoop { $0.record.messages.filter(\.isAppend) == messages.filter(\.isAppend) })
        let statistics = try two.onLoop { $0.links.statistics }
        #expect(statistics.first?.appendsReceived == 11)
        #expect(try one.onLoop { $0.links.statistics.first?.appendsSent } == 11)
    }

    @Test("Messages for an unknown peer are dropped, and those for a disconnected peer are dropped and counted")
    func messagesForUnknownOrDisconnectedPeerAreDropped() throws {
        let one = try TestMember(1)
        try one.setPeers([(MemberID(2), ["http://127.0.0.1:1"])])
        try one.send(heartbeat(1, from: one.id, to: MemberID(2)), heartbeat(1, from: one.id, to: MemberID(3)))
        #expect(try one.onLoop { $0.links.statistics.map(\.messagesDropped) } == [1])
    }

    @Test("Only messages with a wrong sender or recipient are dropped")
    func onlyMisaddressedMessagesAreDropped() throws {
        let two = try TestMember(2)
        let client = try two.client()
        #expect(try client.performHandshake(.messages, as: 1, to: two)?.rejection == nil)
        let good = heartbeat(1, from: MemberID(1), to: two.id)
        client.send(
            frame(of: [
                heartbeat(2, from: MemberID(3), to: two.id), good, heartbeat(3, from: MemberID(1), to: MemberID(3)),
            ]))
        #expect(try two.eventually { !$0.record.messages.isEmpty })
        #expect(try two.onLoop { $0.record.messages } == [good])
        #expect(try two.onLoop { $0.record.logEvents } == [.misdirected(MemberID(1))])
    }

    @Test("A message beyond the protocol's limits is dropped and logged, and later ones arrive")
    func unencodableMessageIsDroppedAndLogged() throws {
        let one = try TestMember(1)
        let two = try TestMember(2)
        try one.setPeers(two)
        try two.setPeers(one)
        #expect(try one.isConnected(two))
        let payloads = [EntryPayload](repeating: .empty, count: PeerMessageCodec.maxEntries + 1)
        let good = heartbeat(1, from: one, to: two)
        try one.send(.forward(from: one.id, to: two.id, term: 1, number: 1, payloads: payloads), good)
        #expect(try two.eventually { $0.record.messages == [good] })
        #expect(try one.onLoop { $0.record.logEvents.contains(.unsendable($0.links.statistics[0].member)) })
    }

    @Test("A message larger than the whole queue arrives, and so does a heartbeat sent behind it")
    func hugeMessageDoesNotDisplaceOthers() throws {
        var limits = PeerLimits()
        limits.maxQueueBytes = 8 << 20
        let one = try TestMember(1, limits: limits)
        let two = try TestMember(2)
        try one.setPeers(two)
        try two.setPeers(one)
        #expect(try one.isConnected(two))
        try one.send(append(1, bytes: 33 << 20, from: one.id, to: two.id), heartbeat(1, from: one, to: two))
        #expect(try two.eventually { $0.record.messages.count == 2 })
    }

    @Test("The queue for a peer that reads nothing is bounded, and excess messages are dropped")
    func queueForNonReadingPeerIsBounded() throws {
        var limits = PeerLimits()
        limits.maxQueueBytes = 8 << 20
        let one = try TestMember(1, limits: limits)
        let server = try RawServer()
        try one.setPeers([(MemberID(2), [server.url])])
        let peer = try server.accept()
        try peer.replyToHandshake(as: MemberID(2))
        #expect(try one.eventually { $0.links.isConnected(MemberID(2)) })
        for number in 1...200 {
            try one.send(append(UInt64(number), bytes: 500_000, from: MemberID(1), to: MemberID(2)))
            #expect(try one.onLoop { $0.links.statistics[0].bytesUnsent } <= limits.maxQueueBytes)
        }
        let statistics = try one.onLoop { $0.links.statistics[0] }
        #expect(statistics.messagesDropped > 50 && statistics.messagesSent >= 16)
        #expect(statistics.messagesDropped + statistics.messagesSent == 200)
        #expect(try one.onLoop { $0.record.logEvents.count { $0 == .queueFull(MemberID(2)) } } == 1)
        #expect(try one.onLoop { $0.links.isConnected(MemberID(2)) })
    }

    @Test("An unresponsive peer is disconnected")
    func unresponsivePeerIsDisconnected() throws {
        var limits = PeerLimits()
        limits.idleTimeoutSeconds = 1
        let one = try TestMember(1, limits: limits)
        let server = try RawServer()
        try one.setPeers([(MemberID(2), [server.url])])
        try server.accept().replyToHandshake(as: MemberID(2))
        #expect(try one.eventually { $0.record.events.contains(.linkLost(MemberID(2), .outgoing)) })
        #expect(try one.onLoop { $0.record.events.first } == .linkUp(MemberID(2)))
        // It still listens, so it is not down.
        _ = try server.accept()
        #expect(try one.onLoop { !$0.record.events.contains(.memberDown(MemberID(2))) })

        // The other direction: a peer that dials and then sends nothing, not even pings.
        let client = try one.client()
        #expect(try client.performHandshake(.messages, as: 2, to: one)?.rejection == nil)
        #expect(try client.isClosed())
    }
}
