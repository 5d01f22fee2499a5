import Codec
import NIOCore
import Raft
import Testing

@testable import PeerTransport

@Suite("Peer connection life cycle")
struct ConnectionTests {
    @Test("A dead peer is detected at once, reported down once, and reconnected when it returns")
    func deadPeerIsReportedDownOnceAndReconnects() throws {
        let one = try TestMember(1)
        let two = try TestMember(2)
        try one.setPeers(two)
        try two.setPeers(one)
        #expect(try one.isConnected(two) && two.isConnected(one))
        #expect(try one.eventually { $0.links.statistics[0].hasIncoming })
        let id = two.id
        try two.stop()
        #expect(try one.eventually { $0.record.events.contains(.memberDown(id)) })
        try one.send(heartbeat(1, from: one, to: two))
        #expect(try one.onLoop { $0.links.statistics[0].messagesDropped } == 1)
        let events = try one.onLoop { $0.record.events }
        #expect(events.first == .linkUp(id) && events.last == .memberDown(id))
        #expect(Set(events.map { "\($0)" }).count == 4, "\(events)")

        let again = try TestMember(2, port: two.port)
        try again.setPeers(one)
        #expect(try one.isConnected(again) && again.isConnected(one))
        #expect(try one.onLoop { $0.record.events.count { $0 == .memberDown(id) } } == 1)
        #expect(try one.onLoop { $0.record.events.last } == .linkUp(id))
        let message = heartbeat(2, from: one, to: again)
        try one.send(message)
        #expect(try again.eventually { $0.record.messages == [message] })
        #expect(try one.onLoop { $0.links.statistics[0].connectsTotal } == 2)
    }

    @Test("A peer announces that it has free disk space again")
    func peerAnnouncesFreeDiskSpace() throws {
        let one = try TestMember(1)
        let two = try TestMember(2)
        try two.setPeers(one)
        #expect(try two.isConnected(one))
        try two.onLoop { $0.links.broadcastDiskSpaceAvailable() }
        let id = two.id
        #expect(try one.eventually { $0.record.events.contains(.diskSpaceAvailable(id)) })
    }

    @Test("A peer that has moved announces its address on connecting, or as soon as it learns it")
    func movedPeerAnnouncesItsAddress() throws {
        let stopped = try TestMember(9)
        try stopped.stop()
        for announcesAtOnce in [true, false] {
            let one = try TestMember(1)
            let two = try TestMember(2)
            try one.setPeers([(two.id, [stopped.url])])
            if announcesAtOnce {
                try two.setPeers([(one.id, [one.url]), (two.id, [two.url])])
            } else {
                try two.setPeers(one)
                #expect(try two.isConnected(one))
                pause(milliseconds: 100)
                let id = two.id
                let isConnected = try one.onLoop { $0.links.isConnected(id) }
                #expect(!isConnected)
                try two.setPeers([(one.id, [one.url]), (two.id, [two.url])])
            }
            #expect(try one.isConnected(two), "at once: \(announcesAtOnce)")
            let message = heartbeat(1, from: one, to: two)
            try one.send(message)
            #expect(try two.eventually { $0.record.messages == [message] })
            // The same URL from the membership works as well.
            try one.setPeers([(two.id, [two.url])])
            #expect(try one.isConnected(two))
        }
    }

    @Test("An unknown peer gets responses while it is connected, and is an ordinary peer once it is added")
    func unknownPeerGetsResponsesWhileConnected() throws {
        let one = try TestMember(1)
        let two = try TestMember(2)
        try two.setPeers([(one.id, [one.url]), (two.id, [two.url])])
        #expect(try two.isConnected(one) && one.isConnected(two))
        let message = heartbeat(1, from: one, to: two)
        try one.send(message)
        #expect(try two.eventually { $0.record.messages == [message] })
        // A membership change for other members does not affect it.
        try one.setPeers([(MemberID(7), [])])
        try one.send(message)
        #expect(try two.eventually { $0.record.messages.count == 2 })
        try two.stop()
        #expect(try one.eventually { $0.links.statistics.map(\.member) == [MemberID(7)] })

        let again = try TestMember(2)
        try again.setPeers([(one.id, [one.url]), (again.id, [again.url])])
        #expect(try one.isConnected(again))
        try one.setPeers(again)
        try one.setPeers([])
        // It is disconnected. (It will soon dial again, as an unknown peer.)
        let gone = PeerEvent.linkLost(one.id, .outgoing)
        #expect(try again.eventually { $0.record.events.contains(gone) })
    }

    @Test("An unknown peer that turns out to be a removed member is disconnected")
    func unknownPeerIsDisconnectedWhenRemoved() throws {
        let one = try TestMember(1)
        let two = try TestMember(2)
        try two.setPeers([(one.id, [one.url]), (two.id, [two.url])])
        #expect(try one.isConnected(two))
        let id = two.id
        try one.onLoop { state in
            state.record.rejections[id] = HandshakeRejection(.senderRemoved, "removed member")
            state.links.setPeers([], removed: [id])
        }
        #expect(try two.eventually { $0.record.events.contains(.removedFromCluster(by: MemberID(1))) })
        #expect(try one.onLoop { $0.links.statistics.isEmpty })
    }

    @Test("An address too long to announce does not break the connection")
    func oversizedAddressDoesNotBreakConnection() throws {
        let one = try TestMember(1)
        let two = try TestMember(2)
        let long = "http://" + String(repeating: "x", count: 2000) + ":1"
        try two.setPeers([(one.id, [one.url]), (two.id, [long, two.url])])
        #expect(try one.isConnected(two))
        let message = heartbeat(1, from: two, to: one)
        try two.send(message)
        #expect(try one.eventually { $0.record.messages == [message] })
        #expect(try two.onLoop { $0.links.statistics[0].connectsTotal } == 1)
    }

    @Test("A peer that has never connected is not reported down")
    func peerThatNeverConnectedIsNotReportedDown() throws {
        let one = try TestMember(1)
        let two = try TestMember(2)
        let id = two.id
        try two.stop()
        try one.setPeers(two)
        #expect(try one.eventually { !$0.record.logEvents.isEmpty })
        pause(milliseconds: 100)
        #expect(try one.onLoop { $0.record.events } == [])
        // Every attempt fails, and the failure is logged once.
        #expect(
            try one.onLoop { $0.record.texts } == ["failed to reach peer 2 at \(two.url): Connection refused"])
        #expect(try one.onLoop { !$0.links.isConnected(id) })
    }

    @Test("Losing the connection to a listening peer reports linkLost, not memberDown")
    func lostConnectionToListeningPeerIsNotPeerDown() throws {
        let one = try TestMember(1)
        let server = try RawServer()
        try one.setPeers([(MemberID(2), [server.url])])
        for _ in 0..<3 {
            let peer = try server.accept()
            try peer.replyToHandshake(as: MemberID(2))
            #expect(try one.eventually { $0.links.isConnected(MemberID(2)) })
            peer.hangUp()
            #expect(try one.eventually { !$0.links.isConnected(MemberID(2)) })
        }
        _ = try server.accept()
        let events = try one.onLoop { $0.record.events }
        #expect(events == [0, 1, 2].flatMap { _ in [.linkUp(MemberID(2)), .linkLost(MemberID(2), .outgoing)] })
    }

    @Test("An inbound connection alone is enough to detect that a peer was up and has died")
    func inboundConnectionAloneDrivesFailureDetection() throws {
        let one = try TestMember(1)
        try one.setPeers([(MemberID(2), ["http://127.0.0.1:1"])])
        let client = try one.client()
        #expect(try client.performHandshake(.messages, as: 2, to: one)?.rejection == nil)
        #expect(try one.eventually { $0.links.statistics[0].hasIncoming })
        pause(milliseconds: 50)
        #expect(try one.onLoop { $0.record.events } == [])
        client.hangUp()
        #expect(try one.eventually { $0.record.events.count == 2 })
        #expect(try one.onLoop { $0.record.events } == [.linkLost(MemberID(2), .incoming), .memberDown(MemberID(2))])
    }

    @Test("A peer's new connection replaces the previous one without reporting linkLost")
    func newInboundConnectionReplacesOldWithoutLinkLost() throws {
        let one = try TestMember(1)
        try one.setPeers([(MemberID(2), ["http://127.0.0.1:1"])])
        let first = try one.client()
        _ = try first.performHandshake(.messages, as: 2, to: one)
        let second = try one.client()
        _ = try second.performHandshake(.messages, as: 2, to: one)
        #expect(try first.isClosed())
        let message = heartbeat(1, from: MemberID(2), to: one.id)
        second.send(frame(of: [message]))
        #expect(try one.eventually { $0.record.messages == [message] })
        #expect(try one.onLoop { $0.record.events } == [])
    }

    @Test("URLs are tried in turn, invalid ones are logged, and names are resolved")
    func urlsAreTriedInTurnAndInvalidOnesLogged() throws {
        let one = try TestMember(1)
        let two = try TestMember(2)
        try one.setPeers([
            (
                two.id,
                ["https://127.0.0.1:\(two.port)", "nonsense", "http://127.0.0.1:1", "http://localhost:\(two.port)"]
            )
        ])
        #expect(try one.isConnected(two))
        let unusable = try one.onLoop {
            $0.record.logEvents.count { if case .unusableURL = $0 { true } else { false } }
        }
        // One log line per minute and peer.
        #expect(unusable == 1)
    }

    @Test("A URL change applies only to the next connection, and an unlisted peer is disconnected")
    func urlChangeKeepsConnectionAndUnlistedPeerIsDropped() throws {
        let one = try TestMember(1)
        let two = try TestMember(2)
        let other = try TestMember(2)
        let id = two.id
        try one.setPeers(two)
        try two.setPeers(one)
        #expect(try one.isConnected(two) && two.isConnected(one))
        try one.setPeers([(id, ["http://127.0.0.1:1", two.url])])
        #expect(try one.onLoop { $0.links.isConnected(id) && $0.record.events == [.linkUp(id)] })
        try one.setPeers(other)
        #expect(try one.onLoop { $0.links.isConnected(id) && $0.record.events == [.linkUp(id)] })
        try two.setPeers([])
        #expect(
            try one.eventually { $0.record.events.filter { $0 == .linkUp(id) }.count == 2 && $0.links.isConnected(id) })
        try two.setPeers(one)
        #expect(try two.isConnected(one))
        let events = try one.onLoop { $0.record.events.count }
        try one.setPeers([])
        #expect(try one.onLoop { $0.links.statistics.isEmpty && !$0.links.isConnected(id) })
        // Its inbound connection is closed too. It dials again and is admitted, because the owner does not reject it.
        #expect(try two.eventually { $0.record.events.contains(.linkLost(MemberID(1), .outgoing)) })
        #expect(try one.onLoop { $0.record.events.count } == events)
    }

    @Test("Repeated log events are suppressed, and invented member IDs use bounded memory")
    func logRateLimiterSuppressesRepeatsInBoundedMemory() {
        var limiter = LogRateLimiter()
        let active = PeerLogEvent.active(MemberID(1))
        let other = PeerLogEvent.active(MemberID(2))
        let attempts = [
            (active, 0), (active, 59), (other, 1), (.misdirected(MemberID(1)), 1), (active, 60), (active, 61),
        ]
        #expect(
            attempts.map { limiter.shouldLog($0.0, at: $0.1, seconds: 60) } == [true, false, true, true, true, false])
        limiter.reset(MemberID(1))
        #expect([active, other].map { limiter.shouldLog($0, at: 61, seconds: 60) } == [true, true])
        let passed = (10...2000).count { limiter.shouldLog(.active(MemberID($0)), at: 62, seconds: 60) }
        #expect(passed < PeerLimits.maxLogRateLimiterKeys)
        let later = limiter.shouldLog(.active(MemberID(5000)), at: 200, seconds: 60)
        #expect(later)
    }
}
