import Codec
import HTTPTransport
import NIOCore
import NIOEmbedded
import Raft
import TestSupport
import Testing

@testable import PeerTransport

@Suite("Untrusted input on the peer port")
struct HostileTests {
    private static func samples(_ server: TestMember) -> [[UInt8]] {
        let identity = PeerIdentity(
            cluster: ClusterID(0xc1), member: MemberID(1),
            program: .init(release: "1.0.0", etcdVersion: "3.4.23", latestFormat: 1)
        )
        func stream(_ purpose: Handshake.Purpose, _ frames: [ByteBuffer]) -> [UInt8] {
            let handshake = Handshake(purpose, from: identity, to: server.id)
            return Handshake.preface + Array(Frame.wrap(.handshake) { handshake.encode(into: &$0) }.readableBytesView)
                + frames.flatMap { Array($0.readableBytesView) }
        }
        let header = SnapshotHeader(
            position: LogPosition(index: 300, term: 2), term: 5, configuration: Configuration(voters: [MemberID(1)]),
            stateHash: "ab", bytes: 40)
        let chunk = [UInt8](repeating: 7, count: 40)
        var checksum = CRC32C()
        checksum.update(chunk)
        let end = SnapshotEnd(bytes: 40, checksum: checksum.value)
        return [
            stream(
                .messages,
                [
                    frame(of: [
                        heartbeat(1, from: MemberID(1), to: server.id),
                        append(1, bytes: 60, from: MemberID(1), to: server.id),
                    ]),
                    Frame.wrap(.ping) { $0.write(UInt64(5)) },
                ]),
            stream(
                .snapshot,
                [
                    Frame.wrap(.snapshotHeader) { header.encode(into: &$0) },
                    Frame.wrap([FrameKind.snapshotChunk.rawValue] + chunk),
                    Frame.wrap(.snapshotEnd) { end.encode(into: &$0) },
                ]),
            Array("GET /members HTTP/1.1\r\nHost: x\r\n\r\n".utf8),
            Array("POST /raft HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\nabcde".utf8),
        ]
    }

    /// The seed appears in the test's name, so a failure can be reproduced.
    @Test(
        "Mutated streams do no harm, and HTTP is still served", arguments: [1, 2, 3, UInt64.random(in: 4...UInt64.max)])
    func mutatedStreamsDoNoHarm(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let directory = TransferDirectory()
        directory.write("mine", [1])
        let server = try TestMember(2, directory: directory.path)
        try server.setPeers([(MemberID(1), ["http://127.0.0.1:1"])])
        for round in 0..<Soak.count(100, soak: 600) {
            let samples = Self.samples(server)
            var bytes = samples[random.below(samples.count)]
            for _ in 0..<random.below(4) { mangle(&bytes, &random) }
            let client = try server.client()
            let splitIndex = random.below(bytes.count + 1)
            client.send(Array(bytes[..<splitIndex]))
            if random.below(4) == 0 { pause(milliseconds: 1) }
            client.send(Array(bytes[splitIndex...]))
            client.endOutput()
            // The server must close the connection, whatever the input was.
            while try client.fill() {}
            if round % 50 == 49 { #expect(try server.servesHTTP()) }
        }
        #expect(try server.eventually { $0.listener.connectionCount <= 12 })
        // The file I/O thread may still be working on the last transfer.
        #expect(try server.eventually { $0.links.receiver == nil })
        // Complete snapshots belong to the owner. No other file is left, and existing files are untouched.
        let completePaths = try server.onLoop { $0.record.snapshots.map(\.path) }
        let owned = Set(completePaths + ["\(directory.path)/mine"])
        #expect(try server.eventually { _ in directory.names.allSatisfy { owned.contains("\(directory.path)/\($0)") } })
        #expect(directory.names.contains("mine"))
    }

    private func mangle(_ bytes: inout [UInt8], _ random: inout SeededGenerator) {
        let index = random.below(bytes.count + 1)
        switch random.below(7) {
        case 0: bytes.insert(UInt8(truncatingIfNeeded: random.next()), at: index)
        case 1: if index < bytes.count { bytes[index] = UInt8(truncatingIfNeeded: random.next()) }
        case 2: if index < bytes.count { bytes.remove(at: index) }
        case 3: bytes.removeSubrange(index...)
        case 4: bytes.insert(contentsOf: [0xff, 0xff, 0xff, 0xff], at: index)
        // Append a frame with a valid checksum and random contents.
        case 5: bytes += Frame.wrap([UInt8(1 + random.below(10))] + random.bytes(random.below(60))).readableBytesView
        default: bytes.insert(contentsOf: bytes[index...].prefix(40), at: index)
        }
    }

    @Test(
        "An oversized, empty, corrupt or unexpected frame closes only its own connection",
        arguments: [
            ([0x01, 0x00, 0x10, 0x00, 0, 0, 0, 0], "frame of 1048577 bytes is too long"),
            ([0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0], "frame of 4294967295 bytes is too long"),
            ([0, 0, 0, 0, 0, 0, 0, 0], "empty frame"),
            ([1, 0, 0, 0, 0, 0, 0, 0, 3], "frame checksum mismatch"),
            (Array(Frame.wrap([3, 9, 9]).readableBytesView), "cannot decode messages as codec version 1"),
            (Array(Frame.wrap([1]).readableBytesView), "unexpected frame of kind 1 on a message stream"),
            (Array(Frame.wrap([8, 1]).readableBytesView), "unexpected frame of kind 8 on a message stream"),
            (Array(Frame.wrap([4, 1]).readableBytesView), "malformed ping frame"),
            (Array(Frame.wrap([10, 1]).readableBytesView), "malformed time frame"),
            (Array(Frame.wrap([11]).readableBytesView), "malformed addresses frame"),
            (
                Array(Frame.wrap([11, 17] + [UInt8](repeating: 0, count: 17)).readableBytesView),
                "malformed addresses frame"
            ),
            (Array(Frame.wrap([11, 1, 5, 65]).readableBytesView), "malformed addresses frame"),
            (Array(Frame.wrap([11, 1, 1, 65, 0]).readableBytesView), "malformed addresses frame"),
        ] as [([UInt8], String)])
    func invalidFrameClosesOnlyItsConnection(bytes: [UInt8], reason: String) throws {
        var limits = PeerLimits()
        limits.maxFrameBytes = 1 << 20
        let server = try TestMember(2, limits: limits)
        let other = try server.client()
        #expect(try other.performHandshake(.messages, as: 3, to: server)?.rejection == nil)
        let client = try server.client()
        #expect(try client.performHandshake(.messages, as: 1, to: server)?.rejection == nil)
        let good = heartbeat(1, from: MemberID(1), to: server.id)
        client.send(frame(of: [good]))
        client.send(bytes)
        client.send(frame(of: [heartbeat(2, from: MemberID(1), to: server.id)]))
        #expect(try client.isClosed())
        #expect(try server.onLoop { $0.record.logEvents } == [.protocolViolation(MemberID(1), reason: reason)])
        #expect(try server.onLoop { $0.record.messages } == [good])
        let last = heartbeat(3, from: MemberID(3), to: server.id)
        other.send(frame(of: [last]))
        #expect(try server.eventually { $0.record.messages == [good, last] })
    }

    @Test("A frame of unknown kind is skipped on a message stream and closes any other connection")
    func unknownFrameKindIsSkippedOnlyOnMessageStream() throws {
        let server = try TestMember(2)
        let unknownFrame = Array(Frame.wrap([77, 1, 2, 3]).readableBytesView)
        let client = try server.client()
        #expect(try client.performHandshake(.messages, as: 1, to: server)?.rejection == nil)
        let messages = (1...2).map { heartbeat($0, from: MemberID(1), to: server.id) }
        client.send(frame(of: [messages[0]]))
        client.send(unknownFrame + unknownFrame)
        client.send(frame(of: [messages[1]]))
        #expect(try server.eventually { $0.record.messages == messages })
        #expect(try server.onLoop { $0.record.logEvents }.isEmpty)

        let sender = try server.client()
        #expect(try sender.performHandshake(.snapshot, as: 3, to: server)?.rejection == nil)
        sender.send(unknownFrame)
        #expect(try sender.isClosed())
        let unidentified = try server.client()
        unidentified.send(Handshake.preface + unknownFrame)
        #expect(try unidentified.isClosed())
    }

    @Test("A frame of exactly the size limit is accepted")
    func frameAtSizeLimitIsAccepted() throws {
        var limits = PeerLimits()
        limits.maxFrameBytes = 1 << 20
        let server = try TestMember(2, limits: limits)
        let client = try server.client()
        _ = try client.performHandshake(.messages, as: 1, to: server)
        var size = 1 << 20
        var message = append(1, bytes: size, from: MemberID(1), to: server.id)
        size -= frame(of: [message]).readableBytes - Frame.headerBytes - (1 << 20)
        message = append(1, bytes: size, from: MemberID(1), to: server.id)
        #expect(frame(of: [message]).readableBytes == Frame.headerBytes + 1 << 20)
        let sent = message
        client.send(frame(of: [sent]))
        #expect(try server.eventually { $0.record.messages == [sent] })
    }

    @Test("A silent connection, a partial preface and a partial handshake time out")
    func incompletePrefaceOrHandshakeTimesOut() throws {
        var limits = PeerLimits()
        limits.handshakeTimeoutSeconds = 1
        var http = HTTPServerLimits()
        http.headTimeoutSeconds = 1
        let server = try TestMember(2, limits: limits, http: http)
        let silent = try server.client()
        let half = try server.client()
        half.send("ETCLITE/")
        let prefaceOnly = try server.client()
        prefaceOnly.send(Handshake.preface + [40, 0, 0, 0, 1])
        #expect(try silent.isClosed() && half.isClosed() && prefaceOnly.isClosed())
    }

    @Test("A handshake that arrives one byte per second times out")
    func slowHandshakeTimesOut() throws {
        var limits = PeerLimits()
        limits.handshakeTimeoutSeconds = 3
        let server = try TestMember(2, limits: limits)
        let isHandshaking: [Bool] = try server.onLoop { state in
            let connection = AcceptedConnection(links: state.links)
            let channel = EmbeddedChannel(handler: connection)
            defer { _ = try? channel.finish() }
            // The length field of a frame of 200 bytes.
            return [200, 0, 0, 0].map { (byte: UInt8) in
                _ = try? channel.writeInbound(ByteBuffer(bytes: [byte]))
                connection.checkDeadline()
                return connection.isHandshaking
            }
        }
        #expect(isHandshaking == [true, true, true, false])
    }

    @Test("A peer connects at once despite a flood of idle connections")
    func peerConnectsDespiteIdleConnectionFlood() throws {
        let server = try TestMember(2)
        let silent = try (0..<300).map { _ in try server.client() }
        for client in silent { client.send(Handshake.preface) }
        let peer = try server.client()
        _ = try peer.performHandshake(.messages, as: 1, to: server)
        let sent = append(1, bytes: 10, from: MemberID(1), to: server.id)
        peer.send(frame(of: [sent]))
        #expect(try server.eventually { $0.record.messages == [sent] })
        withExtendedLifetime(silent) {}
    }

    @Test("A pong echoes the ping's payload")
    func pingIsEchoedInPong() throws {
        let server = try TestMember(2)
        let client = try server.client()
        _ = try client.performHandshake(.messages, as: 1, to: server)
        client.send(Frame.wrap(.ping) { $0.write(UInt64(0x0102)) })
        #expect(try client.frame() == [FrameKind.pong.rawValue, 2, 1, 0, 0, 0, 0, 0, 0])
    }
}
