import Codec
import NIOCore
import Raft
import Testing

@testable import PeerTransport

@Suite("Peer handshake")
struct PeerHandshakeTests {
    @Test("Members of different clusters reject each other, and each logs the reason once")
    func clusterMismatchIsRejectedAndLoggedOnce() throws {
        let one = try TestMember(1, cluster: 0xaaaa)
        let two = try TestMember(2, cluster: 0xbbbb)
        try one.setPeers(two)
        try two.setPeers(one)
        let atOne = [
            "request cluster ID mismatch (got bbbb want aaaa)",
            "request sent was ignored (cluster ID mismatch: peer[2]=bbbb, local=aaaa)",
        ]
        let atTwo = [
            "request cluster ID mismatch (got aaaa want bbbb)",
            "request sent was ignored (cluster ID mismatch: peer[1]=aaaa, local=bbbb)",
        ]
        #expect(try one.eventually { $0.record.logEvents.count >= 2 })
        #expect(try two.eventually { $0.record.logEvents.count >= 2 })
        // Allow a few more dials, which must not be logged.
        pause(milliseconds: 700)
        #expect(try one.onLoop { $0.record.texts.sorted() } == atOne.sorted())
        #expect(try two.onLoop { $0.record.texts.sorted() } == atTwo.sorted())
        #expect(try one.onLoop { $0.record.events.isEmpty && $0.record.messages.isEmpty })
        #expect(try one.servesHTTP())
    }

    @Test("An incompatible release is logged once for each direction, and stops neither member")
    func incompatibleReleaseIsLoggedOnceAndStopsNoMember() throws {
        let old = try TestMember(1)
        let new = try TestMember(2)
        try new.onLoop { $0.record.rejections[MemberID(1)] = HandshakeRejection(.incompatibleVersion, "too old") }
        try old.setPeers(new)
        try new.setPeers(old)
        #expect(try new.eventually { $0.record.logEvents.count >= 2 })
        // The old member accepts each call, which the new one then ends.
        #expect(try old.eventually { $0.record.events.count >= 3 })
        #expect(try old.onLoop { $0.record.events.allSatisfy { $0 == .linkLost(MemberID(2), .incoming) } })
        #expect(try new.onLoop { $0.record.events.isEmpty })
        #expect(
            try old.onLoop { $0.record.texts } == [
                "request sent was ignored by peer 2 (server version incompatible: too old)"
            ])
        #expect(
            try new.onLoop { $0.record.texts.sorted() } == [
                "rejected peer 1: too old", "request sent was ignored by peer 1 (server version incompatible: too old)",
            ])
    }

    @Test("A removed member learns of its removal from the peer that it dials")
    func removedMemberLearnsOfRemovalFromHandshake() throws {
        let one = try TestMember(1)
        let two = try TestMember(2)
        try two.onLoop { $0.record.rejections[MemberID(1)] = HandshakeRejection(.senderRemoved, "removed member") }
        try one.setPeers(two)
        #expect(try one.eventually { $0.record.events.contains(.removedFromCluster(by: MemberID(2))) })
        #expect(try two.onLoop { $0.record.texts } == ["rejected the stream from peer 1 since it was removed"])
        #expect(
            try one.onLoop { $0.record.texts } == [
                "request sent was ignored by peer 2: this member was removed from the cluster"
            ])
    }

    @Test(
        "Every rejection reason reaches the dialing side",
        arguments: [
            HandshakeRejection(.senderNotFound, "error sender not found"),
            HandshakeRejection(.incompatibleVersion, "too old"),
            HandshakeRejection(.other, "no"),
        ])
    func rejectionReasonReachesDialer(rejection: HandshakeRejection) throws {
        let two = try TestMember(2)
        try two.onLoop { $0.record.rejections[MemberID(1)] = rejection }
        let client = try two.client()
        let reply = try client.performHandshake(.messages, as: 1, to: two)
        #expect(reply?.rejection == rejection)
        #expect(
            reply?.handshake.cluster == ClusterID(0xc1) && reply?.handshake.from == two.id
                && reply?.handshake.program.etcdVersion == "3.4.23")
        #expect(try client.isClosed())
    }

    @Test("A wrong recipient, sender, protocol version or cluster ID is rejected")
    func wrongMemberClusterOrVersionIsRejected() throws {
        let two = try TestMember(2)
        func reason(_ member: UInt64, _ change: (inout Handshake) -> Void) throws -> HandshakeRejection.Reason? {
            let client = try two.client()
            let reply = try client.performHandshake(.messages, as: member, to: two, change: change)
            return reply?.rejection?.reason
        }
        #expect(try reason(1) { $0.to = MemberID(3) } == .toMismatch)
        #expect(try reason(2) { _ in } == .toMismatch)
        #expect(try reason(0) { _ in } == .toMismatch)
        #expect(try reason(1) { $0.protocolVersion = 1 } == .incompatibleVersion)
        #expect(try reason(1) { $0.cluster = ClusterID(7) } == .clusterMismatch)
        #expect(try reason(1) { _ in } == nil)
        // A member that was added after an import has no ID of it.
        #expect(try reason(1) { $0.importID = 7 } == nil)
    }

    @Test("The dialing side validates the reply: cluster, member, version and the owner's decision")
    func dialerValidatesHandshakeReply() throws {
        for (change, text): ((inout Handshake) -> Void, String) in [
            ({ $0.cluster = ClusterID(7) }, "request sent was ignored (cluster ID mismatch: peer[2]=7, local=c1)"),
            ({ $0.from = MemberID(3) }, "request sent was ignored by peer 2 (to field mismatch)"),
            (
                { $0.protocolVersion = 9 },
                "request sent was ignored by peer 2 (server version incompatible: incompatible version: protocol 9, local 2)"
            ),
        ] {
            let one = try TestMember(1)
            let server = try RawServer()
            try one.setPeers([(MemberID(2), [server.url])])
            try server.accept().replyToHandshake(as: MemberID(2), change: change)
            #expect(try one.eventually { !$0.record.logEvents.isEmpty })
            #expect(try one.onLoop { $0.record.texts } == [text])
            #expect(try one.onLoop { $0.record.events.isEmpty })
        }
        let one = try TestMember(1)
        try one.onLoop { $0.record.rejections[MemberID(2)] = HandshakeRejection(.senderRemoved, "removed member") }
        let two = try TestMember(2)
        try one.setPeers(two)
        #expect(try one.eventually { !$0.record.logEvents.isEmpty })
        // This member rejected the peer as removed, which must not be reported as its own removal.
        #expect(try one.onLoop { $0.record.events.isEmpty })
    }

    @Test("A server that speaks another protocol or stays silent is dialed again")
    func foreignOrSilentServerIsRedialed() throws {
        var limits = PeerLimits()
        limits.handshakeTimeoutSeconds = 1
        let one = try TestMember(1, limits: limits)
        let server = try RawServer()
        try one.setPeers([(MemberID(2), [server.url])])
        try server.accept().send("HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n")
        let silent = try server.accept()
        try server.accept().replyToHandshake(as: MemberID(2))
        #expect(try one.eventually { $0.links.isConnected(MemberID(2)) })
        _ = silent
        #expect(
            try one.onLoop { $0.record.logEvents.first }
                == .answeredWithHTTP(MemberID(2), url: server.url, mayBeEtcd: false))
    }

    @Test("Handshake, reply, frame, snapshot header and end match their golden bytes")
    func wireFormatMatchesGoldenBytes() {
        let identity = PeerIdentity(
            cluster: ClusterID(0x0102), member: MemberID(1),
            program: .init(release: "1.0.0", etcdVersion: "3.4.23", latestFormat: 1))
        let handshake = Handshake(.snapshot, from: identity, to: MemberID(2))
        let handshakeHex =
            "0202" + "0201000000000000" + "0100000000000000" + "0200000000000000" + "06332e342e3233" + "05312e302e3001"
            + "0000000000000000"
        #expect(
            String(decoding: Handshake.preface, as: UTF8.self) == "ETCLITE/PEER/1\r\n" && Handshake.preface.count == 16)
        let frame = Frame.wrap(.handshake) { handshake.encode(into: &$0) }
        #expect(hex(frame) == "31000000" + "b176f05c" + "01" + handshakeHex)
        let rejection = HandshakeRejection(.senderRemoved, "gone")
        #expect(
            HandshakeReply(handshake: handshake, rejection: rejection).frame
                == bytes("02" + "03" + "04676f6e65" + handshakeHex))
        #expect(
            HandshakeReply(bytes("02" + "03" + "04676f6e65" + handshakeHex + "0a0b"))
                == HandshakeReply(handshake: handshake, rejection: rejection))
        #expect(HandshakeReply(handshake: handshake, rejection: nil).frame == bytes("02" + "00" + "00" + handshakeHex))
        #expect(HandshakeReply(bytes("02" + "63" + "00" + handshakeHex))?.rejection?.reason == .other)

        let header = SnapshotHeader(
            position: LogPosition(index: 300, term: 2), term: 5,
            configuration: Configuration(voters: [1, 2].map { MemberID($0) }),
            stateHash: "ab", bytes: 7)
        let headerHex =
            "01" + "ac0202" + "05" + "0700000000000000" + "026162" + "02" + "0100000000000000" + "0200000000000000"
            + "00"
        var writer = ByteWriter()
        header.encode(into: &writer)
        #expect(writer.bytes == bytes(headerHex))
        var reader = ByteReader(writer.bytes)
        #expect(SnapshotHeader(from: &reader) == header)
        writer = ByteWriter()
        SnapshotEnd(bytes: 7, checksum: 0x80).encode(into: &writer)
        #expect(writer.bytes == bytes("0700000000000000" + "8001"))
    }

    @Test("Strings from peers cannot inject log lines, and member lists are bounded")
    func peerStringsAreSanitizedAndListsBounded() {
        var writer = ByteWriter()
        writer.write(Array("a\nb\u{1b}[2J\u{7f}é".utf8))
        var reader = ByteReader(writer.bytes)
        #expect(PeerText.read(from: &reader) == "a?b?[2J???")
        writer = ByteWriter()
        writer.write([UInt8](repeating: 0x61, count: PeerLimits.maxTextBytes + 1))
        reader = ByteReader(writer.bytes)
        #expect(PeerText.read(from: &reader) == nil)
        for count: UInt64 in [1, 1025, .max] {
            writer = ByteWriter()
            writer.write(UInt8(1))
            for _ in 0..<3 { writer.writeVarint(1) }
            writer.write(UInt64(1))
            writer.write([])
            writer.writeVarint(count)
            reader = ByteReader(writer.bytes)
            #expect(SnapshotHeader(from: &reader) == nil)
        }
    }

    private func bytes(_ hex: String) -> [UInt8] {
        stride(from: 0, to: hex.utf8.count, by: 2).map { UInt8(String(Array(hex)[$0..<($0 + 2)]), radix: 16)! }
    }

    private func hex(_ buffer: ByteBuffer) -> String {
        buffer.readableBytesView.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    }
}
