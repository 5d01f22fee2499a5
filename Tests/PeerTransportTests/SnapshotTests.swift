import Codec
import Glibc
import NIOCore
import Raft
import TestSupport
import Testing

@testable import PeerTransport

@Suite("Snapshots between members")
struct SnapshotTests {
    private let destination = TransferDirectory()
    private let source = TransferDirectory()
    private let header = SnapshotHeader(
        position: LogPosition(index: 300, term: 2), term: 5,
        configuration: Configuration(voters: [MemberID(1), MemberID(2)], learners: [MemberID(3)]), stateHash: "ab12")

    private func pair(_ limits: PeerLimits = PeerLimits()) throws -> (TestMember, TestMember) {
        let one = try TestMember(1, limits: limits)
        let two = try TestMember(2, limits: limits, directory: destination.path)
        try one.setPeers(two)
        return (one, two)
    }

    private func send(_ path: String, from one: TestMember, to member: MemberID) throws {
        let header = header
        let bytes = TransferDirectory.read(path)
        let source = CopySource(size: UInt64(bytes.count), read: { Array(bytes[Int($0)..<Int($0) + $1]) }, close: {})
        try send(source, header, from: one, to: member)
    }

    private func send(_ source: CopySource, _ header: SnapshotHeader, from one: TestMember, to member: MemberID) throws
    {
        try one.onLoop { state in
            let record = state.record
            state.links.sendSnapshot(to: member, header, source: source) { record.outcomes.append($0) }
        }
    }

    private func outcome(_ one: TestMember, _ count: Int = 1) throws -> SnapshotOutcome? {
        #expect(try one.eventually { $0.record.outcomes.count >= count })
        return try one.onLoop { $0.record.outcomes.last }
    }

    @Test(
        "Two snapshots in a row arrive intact, whatever their size",
        arguments: [Soak.count(1_000_003, soak: 5_000_003), 1, 0, 256 << 10, 512 << 10])
    func snapshotsArriveIntact(size: Int) throws {
        var random = SeededGenerator(seed: UInt64(size))
        let bytes = random.bytes(size)
        let path = source.write("tree", bytes)
        destination.write("mine", [1])
        let (one, two) = try pair()
        try send(path, from: one, to: two.id)
        #expect(try outcome(one) == .delivered)
        let snapshot = try #require(try two.onLoop { $0.record.snapshots.first })
        var expected = header
        expected.bytes = UInt64(size)
        #expect(snapshot.header == expected && snapshot.from == one.id)
        #expect(TransferDirectory.read(snapshot.path) == bytes)
        #expect(destination.names == ["mine", "snapshot-2-300-1.complete"])

        try send(path, from: one, to: two.id)
        #expect(try outcome(one, 2) == .delivered)
        #expect(destination.names == ["mine", "snapshot-2-300-1.complete", "snapshot-2-300-2.complete"])
        let texts = try one.onLoop { $0.record.texts }
        #expect(texts.contains("database snapshot [index: 300, to: 2] sent out successfully"))
    }

    @Test("The owner's reply reaches the sender, and no other snapshot is admitted until then")
    func ownerReplyReachesSenderAndBlocksOtherSnapshots() throws {
        let path = source.write("tree", [1, 2, 3])
        let (one, two) = try pair()
        try two.onLoop { $0.record.holdsReplies = true }
        try send(path, from: one, to: two.id)
        #expect(try two.eventually { $0.record.heldReplies.count == 1 })
        try send(path, from: one, to: two.id)
        #expect(try outcome(one) == .rejected("another snapshot is being received"))
        try two.onLoop { state in
            state.record.holdsReplies = false
            state.record.heldReplies[0]("state hash does not match")
            // A second reply is ignored.
            state.record.heldReplies[0](nil)
        }
        #expect(try outcome(one, 2) == .rejected("state hash does not match"))
        try send(path, from: one, to: two.id)
        #expect(try outcome(one, 3) == .delivered)
    }

    @Test("A rejected or unsendable snapshot reports the reason")
    func rejectedOrUnsendableSnapshotReportsReason() throws {
        let path = source.write("tree", [1, 2, 3])
        var limits = PeerLimits()
        limits.transferResumeSeconds = 1
        let (one, two) = try pair(limits)
        try two.onLoop { $0.record.offerRejection = "too old" }
        try send(path, from: one, to: two.id)
        #expect(try outcome(one) == .rejected("too old"))
        try two.onLoop { $0.record.offerRejection = nil }
        try send(
            CopySource(size: 1, read: { _, _ in throw TransferFileError("unreadable") }, close: {}), header, from: one,
            to: two.id
        )
        #expect(try outcome(one, 2) == .failed("unreadable"))
        try send(path, from: one, to: MemberID(9))
        #expect(try outcome(one, 3) == .failed("no URL is known for member 9"))
        try two.onLoop {
            $0.record.rejections[MemberID(1)] = HandshakeRejection(.senderNotFound, "error sender not found")
        }
        try send(path, from: one, to: two.id)
        #expect(try outcome(one, 4) == .failed("error sender not found"))
        // The receiver keeps the file of the unreadable snapshot until its sender can no longer resume.
        #expect(try two.eventually { _ in destination.names == [] })
        try two.stop()
        try send(path, from: one, to: two.id)
        #expect(try outcome(one, 5) == .failed("Connection refused"))
        // A member without a transfer directory.
        try one.onLoop { $0.record.outcomes = [] }
        let three = try TestMember(3)
        try one.setPeers(three)
        try send(path, from: one, to: three.id)
        #expect(try outcome(one) == .rejected("this member does not accept snapshots"))
    }

    /// A fake sender whose snapshot header has been accepted.
    private func offer(_ bytes: UInt64, to two: TestMember) throws -> RawClient {
        let client = try two.client()
        #expect(try client.performHandshake(.snapshot, as: 1, to: two)?.rejection == nil)
        var header = header
        header.bytes = bytes
        client.send(Frame.wrap(.snapshotHeader) { header.encode(into: &$0) })
        #expect(try client.frame() == SnapshotReply.acceptance(from: 0))
        return client
    }

    private func chunk(_ bytes: [UInt8]) -> ByteBuffer { Frame.wrap([FrameKind.snapshotChunk.rawValue] + bytes) }

    private func end(_ bytes: UInt64, _ checksum: UInt32) -> ByteBuffer {
        Frame.wrap(.snapshotEnd) { SnapshotEnd(bytes: bytes, checksum: checksum).encode(into: &$0) }
    }

    @Test("An aborted transfer leaves no file, touches no other, and admits the next one")
    func abortedTransferLeavesNoFile() throws {
        let (one, two) = try pair()
        destination.write("mine", [1])
        let client = try offer(10 << 20, to: two)
        for number in 0..<20 { client.send(chunk([UInt8](repeating: UInt8(number), count: 100_000))) }
        #expect(destination.names == ["mine", "snapshot-2-300-1.partial"])
        client.hangUp()
        #expect(try two.eventually { $0.links.receiver == nil })
        #expect(destination.names == ["mine"])
        #expect(try two.onLoop { $0.record.snapshots.isEmpty })
        try send(source.write("tree", [1, 2, 3]), from: one, to: two.id)
        #expect(try outcome(one) == .delivered)
    }

    @Test("Wrong checksums, wrong sizes and unexpected frames are rejected and leave no file")
    func invalidTransfersAreRejectedAndLeaveNoFile() throws {
        let (_, two) = try pair()
        let bytes = [UInt8](repeating: 9, count: 1000)
        var checksum = CRC32C()
        checksum.update(bytes)
        checksum.update(bytes)
        let good = checksum.value
        for (frames, reason): ([ByteBuffer], String) in [
            ([chunk(bytes), chunk(bytes), end(2000, good ^ 1)], "snapshot checksum mismatch"),
            ([chunk(bytes), end(1000, good)], "received less data than announced"),
            ([chunk(bytes), end(2000, good)], "received less data than announced"),
            ([chunk(bytes), chunk(bytes), chunk([1])], "received more data than announced"),
            ([chunk([])], "received more data than announced"),
            ([chunk(bytes), chunk(bytes), end(2000, good), chunk([1])], "unexpected frame of kind 8"),
            ([Frame.wrap([FrameKind.messages.rawValue])], "unexpected frame of kind 3"),
        ] {
            let client = try offer(2000, to: two)
            // One write, so that the last frame arrives before the file I/O thread has done anything.
            client.send(frames.reduce(into: ByteBuffer()) { $0.writeImmutableBuffer($1) })
            #expect(try SnapshotReply.parse(client.frame())?.rejection == reason, "\(reason)")
            #expect(try client.isClosed())
            client.hangUp()
            #expect(try two.eventually { $0.links.receiver == nil })
            #expect(destination.names == [], "\(reason)")
        }
        // A chunk whose own checksum is wrong.
        let client = try offer(2000, to: two)
        var frame = Array(chunk(bytes).readableBytesView)
        frame[500] ^= 1
        client.send(frame)
        #expect(try client.isClosed())
        #expect(try two.eventually { $0.links.receiver == nil })
        #expect(destination.names == [])
        #expect(try two.onLoop { $0.record.snapshots.isEmpty })
        #expect(try two.servesHTTP())
    }

    @Test("A receiver that disconnects, rejects midway or violates the protocol ends the transfer", arguments: 0..<5)
    func misbehavingReceiverEndsTransfer(kind: Int) throws {
        var limits = PeerLimits()
        limits.transferResumeSeconds = 0
        let one = try TestMember(1, limits: limits)
        let server = try RawServer()
        // The first connection is the message stream.
        try one.setPeers([(MemberID(2), [server.url])])
        try server.accept().replyToHandshake(as: MemberID(2))
        try send(source.write("tree", [UInt8](repeating: 1, count: 30 << 20)), from: one, to: MemberID(2))
        let peer = try server.accept()
        try peer.replyToHandshake(as: MemberID(2))
        _ = try peer.frame()
        let acceptance = Frame.wrap(SnapshotReply.acceptance(from: 0))
        switch kind {
        case 0:
            peer.hangUp()
            #expect(try outcome(one) == .failed("connection closed"))
        case 1:
            peer.send(acceptance)
            _ = try peer.frame()
            // The kernel may report this as a connection reset.
            peer.hangUp()
            if case .failed = try outcome(one) {} else { Issue.record("no failure") }
        case 2:
            peer.send(acceptance)
            _ = try peer.frame()
            peer.send(Frame.wrap(SnapshotReply.frame("disk full")))
            #expect(try outcome(one) == .rejected("disk full"))
        case 3:
            peer.send(acceptance)
            peer.send(acceptance)
            #expect(try outcome(one) == .failed("the peer acknowledged the snapshot before it was complete"))
        default:
            peer.send(Frame.wrap([FrameKind.pong.rawValue, 1]))
            #expect(try outcome(one) == .failed("malformed snapshot reply from the peer"))
        }
    }

    @Test("A sender resumes at the offset that the receiver names, and its checksum covers the whole file")
    func senderResumesAtReceiversOffset() throws {
        var limits = PeerLimits()
        limits.maxChunkBytes = 1000
        let one = try TestMember(1, limits: limits)
        let server = try RawServer()
        try one.setPeers([(MemberID(2), [server.url])])
        let messages = try server.accept()
        try messages.replyToHandshake(as: MemberID(2))
        var random = SeededGenerator(seed: 1)
        let bytes = random.bytes(5000)
        var checksum = CRC32C()
        checksum.update(bytes)
        try send(source.write("tree", bytes), from: one, to: MemberID(2))
        for (offset, kind) in [(0, FrameKind.snapshotHeader), (2000, .snapshotResume)] {
            let peer = try server.accept()
            try peer.replyToHandshake(as: MemberID(2))
            #expect(try peer.frame().first == kind.rawValue)
            peer.send(Frame.wrap(SnapshotReply.acceptance(from: UInt64(offset))))
            var received = [UInt8]()
            var frame = try peer.frame()
            while frame.first != FrameKind.snapshotEnd.rawValue {
                if frame.first == FrameKind.snapshotChunk.rawValue { received += frame.dropFirst() }
                frame = try peer.frame()
            }
            #expect(received == Array(bytes[offset...]) && Frame.wrap(frame) == end(5000, checksum.value))
            if offset == 0 { peer.hangUp() } else { peer.send(Frame.wrap(SnapshotReply.frame(nil))) }
            if offset > 0 { #expect(try outcome(one) == .delivered) }
            withExtendedLifetime((peer, messages)) {}
        }
    }

    @Test(
        "A receiver keeps what it has for a sender that resumes, even before it has noticed the break",
        arguments: [true, false])
    func receiverKeepsDataForResumingSender(isBreakNoticed: Bool) throws {
        let (_, two) = try pair()
        let first = try offer(4, to: two)
        first.send(chunk([1, 2]))
        first.send(Frame.wrap(.ping) { $0.write(UInt64(0)) })
        #expect(try first.frame().first == FrameKind.pong.rawValue)
        if isBreakNoticed { first.hangUp() }
        let second = try two.client()
        #expect(try second.performHandshake(.snapshot, as: 1, to: two)?.rejection == nil)
        var header = header
        var checksum = CRC32C()
        header.bytes = 4
        second.send(Frame.wrap(.snapshotResume) { header.encode(into: &$0) })
        #expect(try second.frame() == SnapshotReply.acceptance(from: 2))
        checksum.update([1, 2, 3, 4] as [UInt8])
        second.send(chunk([3, 4]))
        second.send(end(4, checksum.value))
        #expect(try second.frame() == SnapshotReply.frame(nil))
        #expect(
            TransferDirectory.read(try #require(try two.onLoop { $0.record.snapshots.first }).path) == [1, 2, 3, 4])
        withExtendedLifetime(first) {}
    }

    @Test("A receiver that answers pings may take any time for its reply")
    func slowReplyMeetsNoDeadline() throws {
        var limits = PeerLimits()
        limits.transferIdleTimeoutSeconds = 2
        limits.transferResumeSeconds = 0
        let (one, two) = try pair(limits)
        try two.onLoop { $0.record.holdsReplies = true }
        try send(source.write("tree", [1, 2, 3]), from: one, to: two.id)
        #expect(try two.eventually { $0.record.heldReplies.count == 1 })
        let start = NIODeadline.now()
        #expect(try one.eventually { _ in .now() > start + .seconds(4) })
        try two.onLoop { $0.record.heldReplies[0](nil) }
        #expect(try outcome(one) == .delivered)
    }

    @Test("A stalled sender and a stalled receiver both time out")
    func stalledSenderOrReceiverTimesOut() throws {
        var limits = PeerLimits()
        limits.transferIdleTimeoutSeconds = 1
        limits.transferResumeSeconds = 0
        let (one, two) = try pair(limits)
        let client = try offer(10 << 20, to: two)
        client.send(chunk([1]))
        #expect(try client.isClosed())
        #expect(try two.eventually { $0.links.receiver == nil })
        #expect(destination.names == [])

        let server = try RawServer()
        try one.setPeers([(MemberID(4), [server.url])])
        try server.accept().replyToHandshake(as: MemberID(4))
        try send(source.write("tree", [UInt8](repeating: 1, count: 30 << 20)), from: one, to: MemberID(4))
        let peer = try server.accept()
        try peer.replyToHandshake(as: MemberID(4))
        _ = try peer.frame()
        peer.send(Frame.wrap(SnapshotReply.acceptance(from: 0)))
        #expect(try outcome(one) == .failed("timed out waiting for the peer"))
    }

    @Test("Messages flow during a snapshot transfer, and stopping aborts the transfer")
    func messagesFlowDuringTransferAndStopAbortsIt() throws {
        var limits = PeerLimits()
        limits.transferResumeSeconds = 1
        let (one, two) = try pair(limits)
        try two.setPeers(one)
        #expect(try one.isConnected(two))
        let readSlowly: CopySource.Read = { _, count in
            usleep(50_000)
            return [UInt8](repeating: 1, count: count)
        }
        try send(CopySource(size: 1 << 30, read: readSlowly, close: {}), header, from: one, to: two.id)
        #expect(try two.eventually { $0.links.receiver != nil })
        let message = heartbeat(1, from: one, to: two)
        try one.send(message)
        #expect(try two.eventually { $0.record.messages == [message] })
        #expect(try one.onLoop { $0.record.outcomes.isEmpty })
        try one.stop()
        #expect(try one.onLoop { $0.record.outcomes } == [.failed("stopped")])
        // An interrupted transfer admits the next one before its file is removed.
        #expect(try two.eventually { $0.links.receiver == nil && destination.names == [] })
    }
}
