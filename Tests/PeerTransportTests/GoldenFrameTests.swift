import Codec
import Members
import NIOCore
import Raft
import TestSupport
import Testing

@testable import PeerTransport

/// A released sample never changes. Add a new one under a new name.
@Suite("Golden peer frames")
struct GoldenFrameTests {
    private let identity = PeerIdentity(
        cluster: ClusterID(0xc1), member: MemberID(1),
        program: MemberProgram(release: "1.0.0", etcdVersion: "3.5.0", latestFormat: 1))
    private let message = heartbeat(1, from: MemberID(1), to: MemberID(2))
    private let header = SnapshotHeader(
        position: LogPosition(index: 300, term: 2), term: 5,
        configuration: Configuration(voters: [MemberID(1), MemberID(2)], learners: [MemberID(3)]), stateHash: "ab12",
        bytes: 9)
    private let snapshot = Array("123456789".utf8)

    /// Most samples of a handshake end before the import ID, which is optional.
    private func frame(_ handshake: Handshake, without count: Int = 8) -> ByteBuffer {
        var writer = ByteWriter()
        handshake.encode(into: &writer)
        return Frame.wrap([FrameKind.handshake.rawValue] + writer.bytes.dropLast(count))
    }

    private var frames: [String: [UInt8]] {
        var frames: [String: ByteBuffer] = [:]
        for purpose in Golden.numbers(of: Handshake.Purpose.self).compactMap(Handshake.Purpose.init) {
            frames["handshake, \(purpose)"] = frame(Handshake(purpose, from: identity, to: MemberID(2)))
        }
        var imported = Handshake(.messages, from: identity, to: MemberID(2))
        imported.importID = 7
        frames["handshake, imported"] = frame(imported, without: 0)
        let newer = Handshake(.messages, from: identity, to: MemberID(2))
        // Release 1.4 appends this byte.
        frames["handshake, early commits"] = Frame.wrap(.handshake) {
            newer.encode(into: &$0)
            $0.write(UInt8(1))
        }
        let newerReply = HandshakeReply(handshake: newer, rejection: nil)
        #expect(HandshakeReply(newerReply.frame) == newerReply)
        let reasons = Golden.numbers(of: HandshakeRejection.Reason.self).map { HandshakeRejection.Reason(rawValue: $0) }
        for reason in reasons + [nil] {
            let reply = HandshakeReply(
                handshake: Handshake(.messages, from: identity, to: MemberID(2)),
                rejection: reason.map { .init($0, "no") })
            #expect(HandshakeReply(reply.frame) == reply)
            frames["handshake reply, " + (reason.map { "\($0)" } ?? "accepted")] = Frame.wrap(
                Array(reply.frame.dropLast(8)))
        }
        for source in Golden.numbers(of: ClockReading.Source.self).compactMap(ClockReading.Source.init) {
            frames["time, \(source)"] = Frame.wrap(
                .time, ClockReading(source, term: 4, systemTime: 1, ttlTime: 2, time: 3).write)
        }
        var body = ByteWriter()
        PeerMessageCodec.encode(message, into: &body)
        frames["messages"] = Frame.wrap([FrameKind.messages.rawValue] + body.bytes)
        frames["first part"] = Frame.wrap([FrameKind.part.rawValue, 0] + body.bytes[..<5])
        frames["last part"] = Frame.wrap([FrameKind.part.rawValue, 1] + body.bytes[5...])
        frames["ping"] = Frame.wrap(.ping) { $0.write(UInt64(7)) }
        frames["pong"] = Frame.wrap(.pong) { $0.write(UInt64(7)) }
        frames["addresses"] = Frame.wrap([FrameKind.addresses.rawValue, 1, 18] + Array("http://127.0.0.1:1".utf8))
        frames["disk space"] = Frame.wrap(.diskSpaceAvailable) { _ in }
        frames["snapshot waiting"] = Frame.wrap(.snapshotWaiting) { _ in }
        frames["snapshot header"] = Frame.wrap(.snapshotHeader, header.encode)
        frames["snapshot resume"] = Frame.wrap(.snapshotResume, header.encode)
        frames["snapshot wanted"] = Frame.wrap(SnapshotReply.acceptance(from: 0))
        frames["snapshot chunk"] = Frame.wrap([FrameKind.snapshotChunk.rawValue] + snapshot)
        frames["snapshot end"] = Frame.wrap(.snapshotEnd, SnapshotEnd(bytes: 9, checksum: 0xe306_9283).encode)
        frames["snapshot accepted"] = Frame.wrap(SnapshotReply.frame(nil))
        frames["snapshot rejected"] = Frame.wrap(SnapshotReply.frame("no"))
        return frames.mapValues { Array($0.readableBytesView) }
    }

    @Test func framesHaveTheReleasedBytes() throws {
        var table: Golden.Table = frames.mapValues { [Golden.hex($0)] }
        table["preface"] = [Golden.hex(Handshake.preface)]
        #expect(try Golden.brokenFacts("frames", table) == [])
        #expect(try Golden.unrecorded("frames", table) == [], "run tools/generate/golden")
    }

    @Test func everyKindHasASample() {
        #expect(Set(frames.values.map { $0[Frame.headerBytes] }) == Golden.numbers(of: FrameKind.self))
    }

    private func connect(to member: TestMember, with handshake: String) throws -> RawClient {
        let client = try member.client()
        client.send(Handshake.preface + (try #require(frames[handshake])))
        let reply = HandshakeReply(try client.frame())
        #expect(reply != nil && reply?.rejection == nil)
        return client
    }

    private func send(_ names: String..., on client: RawClient, expecting reply: String) throws {
        for name in names { client.send(try #require(frames[name])) }
        let received = Array(Frame.wrap(try client.frame()).readableBytesView)
        #expect(received == frames[reply])
    }

    @Test func memberUnderstandsTheMessageStream() throws {
        let member = try TestMember(2)
        let client = try connect(to: member, with: "handshake, early commits")
        try send(
            "addresses", "time, leader", "disk space", "messages", "first part", "last part", "ping", on: client,
            expecting: "pong")
        #expect(try member.eventually { $0.record.messages.count == 2 })
        let (messages, times, events) = try member.onLoop {
            ($0.record.messages, $0.record.receivedTimes, $0.record.events)
        }
        #expect(messages == [message, message])
        #expect(times == [3])
        #expect(events.contains(PeerEvent.diskSpaceAvailable(MemberID(1))))
    }

    @Test func memberUnderstandsTheSnapshotStream() throws {
        let directory = TransferDirectory()
        defer { withExtendedLifetime(directory) {} }
        let member = try TestMember(2, directory: directory.path)
        let client = try connect(to: member, with: "handshake, snapshot")
        try send("snapshot header", on: client, expecting: "snapshot wanted")
        try send("snapshot chunk", "snapshot end", on: client, expecting: "snapshot accepted")
        let received = try #require(try member.onLoop { $0.record.snapshots.first })
        #expect(received.header == header && TransferDirectory.read(received.path) == snapshot)
    }
}
