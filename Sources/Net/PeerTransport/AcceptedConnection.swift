import Codec
import NIOCore
import Raft

/// An inbound connection: one on the peer port, or a reverse connection that this member has offered. It validates the
/// handshake, then receives messages or a snapshot. The input is untrusted, and any protocol violation closes the
/// connection. Confined to the event loop.
final class AcceptedConnection: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private enum Phase {
        case handshaking
        case messages
        case snapshot(SnapshotReceiver)
        /// Rejected or finished; only pending output remains to be sent.
        case closing
        case ended
    }

    /// `.none` before the handshake.
    private(set) var member = MemberID.none
    private let links: PeerLinks
    /// The peer to which this member has offered the connection, if it has.
    private let expected: MemberID?
    private var phase = Phase.handshaking
    private var input = PeerFrameDecoder()
    private var parts = PartAssembler()
    private var context: ChannelHandlerContext?
    private var isReadDeferred = false
    /// Whole seconds since the last received byte. Bytes of the handshake do not reset it, because its timeout is a
    /// total.
    private(set) var silentSeconds = 0

    init(links: PeerLinks, expecting member: MemberID? = nil) {
        self.links = links
        expected = member
    }

    var isForMessages: Bool {
        if case .messages = phase { true } else { false }
    }

    /// Whether the peer has not identified itself yet.
    var isHandshaking: Bool {
        if case .handshaking = phase { true } else { false }
    }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) {
        // This also covers a channel that never became active.
        handleEnd(.closed)
        self.context = nil
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch phase {
        case .closing, .ended: return
        case .handshaking: break
        case .messages, .snapshot: silentSeconds = 0
        }
        let buffer = unwrapInboundIn(data)
        if case .messages = phase { links.peers[member]?.statistics.bytesReceived += UInt64(buffer.readableBytes) }
        input.append(buffer)
        while true {
            let maxBytes: Int
            switch phase {
            case .handshaking: maxBytes = PeerLimits.maxHandshakeBytes
            case .messages: maxBytes = links.maxFrameBytes(of: member)
            case .snapshot: maxBytes = links.limits.maxChunkBytes + PeerLimits.maxSnapshotHeaderBytes
            case .closing, .ended: return
            }
            switch input.next(maxBytes: maxBytes) {
            case .incomplete: return
            case .invalid(let reason): return failConnection(reason)
            case .unknown(let kind):
                // A newer version may send frame kinds that this one does not know. Both run together during a rolling
                // upgrade, so such a frame must not close a message stream.
                guard isForMessages else { return failConnection("frame of unknown kind \(kind)") }
            case .frame(let kind, let body): handleFrame(kind, body)
            }
        }
    }

    /// Backpressure: reading stops while a snapshot arrives faster than the disk writes it.
    func read(context: ChannelHandlerContext) {
        if case .snapshot(let receiver) = phase, receiver.isBacklogged { isReadDeferred = true } else { context.read() }
    }

    /// Passes further frames to the receiver of an interrupted transfer.
    func continueSnapshot(with receiver: SnapshotReceiver) { phase = .snapshot(receiver) }

    /// Pongs must not pile up for a peer that never reads them.
    func answerPing(_ body: [UInt8]) {
        guard body.count == 9 else { return failConnection("malformed ping frame") }
        if context?.channel.isWritable == true { send(Frame.wrap([FrameKind.pong.rawValue] + body[1...])) }
    }

    /// Called when the snapshot receiver has written its backlog.
    func resumeReading() {
        guard isReadDeferred else { return }
        isReadDeferred = false
        context?.read()
    }

    private func handleFrame(_ kind: FrameKind, _ body: [UInt8]) {
        switch phase {
        case .handshaking:
            var reader = ByteReader(body, from: 1)
            guard kind == .handshake, let handshake = Handshake(from: &reader) else {
                return failConnection("expected a handshake")
            }
            handleHandshake(handshake)
        case .messages: handleStreamFrame(kind, body)
        case .snapshot(let receiver): receiver.handleFrame(kind, body)
        case .closing, .ended: return
        }
    }

    private func handleHandshake(_ handshake: Handshake) {
        let rejection = links.rejection(of: handshake, expected: expected ?? handshake.from)
        if let rejection { links.logEvent(.rejected(handshake, rejection, local: links.identity)) }
        if handshake.purpose.isReverse { return rejection == nil ? handOver(handshake) : close() }
        let reply = Handshake(handshake.purpose, from: links.identity, to: handshake.from)
        send(Frame.wrap(HandshakeReply(handshake: reply, rejection: rejection).frame))
        if rejection != nil { return closeAfterSending() }
        member = handshake.from
        silentSeconds = 0
        if handshake.purpose == .messages {
            phase = .messages
            links.peers[member]?.incomingBegan(self)
        } else {
            phase = .snapshot(SnapshotReceiver(links: links, connection: self, from: handshake.from))
        }
    }

    /// Passes a reverse connection to the sending side, or closes it if that has no use for it.
    private func handOver(_ offer: Handshake) {
        guard input.isEmpty, let channel = context?.channel, let outbound = links.connection(accepting: offer) else {
            return close()
        }
        channel.pipeline.syncOperations.removeHandler(self, promise: nil)
        outbound.adopt(channel)
    }

    private func handleStreamFrame(_ kind: FrameKind, _ body: [UInt8]) {
        switch kind {
        case .messages: decodeMessages(body, from: 1)
        case .part:
            switch parts.append(body, maxBytes: links.maxFrameBytes(of: member)) {
            case .incomplete: return
            case .invalid(let reason): failConnection(reason)
            case .complete(let bytes): decodeMessages(bytes, from: 0)
            }
        case .ping: answerPing(body)
        case .time:
            var reader = ByteReader(body, from: 1)
            guard let time = ClockReading(from: &reader), reader.isAtEnd else {
                return failConnection("malformed time frame")
            }
            links.handlers.clockReceived(time, member)
        case .diskSpaceAvailable: links.handlers.event(.diskSpaceAvailable(member))
        case .snapshotWaiting: links.peers[member]?.offer(.reverseSnapshot)
        case .addresses:
            guard let addresses = AcceptedConnection.parseAddresses(body) else {
                return failConnection("malformed addresses frame")
            }
            links.handleAddresses(addresses, on: self)
        case .handshake, .handshakeReply, .pong, .snapshotHeader, .snapshotReply, .snapshotChunk, .snapshotEnd,
            .snapshotResume:
            failConnection("unexpected frame of kind \(kind.rawValue) on a message stream")
        }
    }

    private func decodeMessages(_ bytes: [UInt8], from start: Int) {
        guard let messages = PeerMessageCodec.decode(bytes, from: start) else {
            return failConnection("cannot decode messages as codec version \(PeerMessageCodec.version)")
        }
        links.handleMessages(messages, on: self)
    }

    private static func parseAddresses(_ body: [UInt8]) -> [String]? {
        var reader = ByteReader(body, from: 1)
        guard let count = reader.readByte(), Int(count) <= PeerLimits.maxAddresses else { return nil }
        var addresses: [String] = []
        for _ in 0..<count {
            guard let bytes = reader.readString(), bytes.count <= PeerLimits.maxAddressBytes else { return nil }
            addresses.append(String(decoding: bytes, as: UTF8.self))
        }
        return reader.isAtEnd ? addresses : nil
    }

    func send(_ frame: ByteBuffer) { context?.writeAndFlush(wrapOutboundOut(frame), promise: nil) }

    /// Half-closes after pending output is sent. The peer has a few seconds to read it and close; closing with unread
    /// input would reset the connection and destroy the last frame.
    func closeAfterSending() {
        guard let context else { return }
        if case .ended = phase { return }
        phase = .closing
        silentSeconds = 0
        resumeReading()
        let promise = context.eventLoop.makePromise(of: Void.self)
        promise.futureResult.assumeIsolated().whenComplete { _ in self.context?.close(mode: .output, promise: nil) }
        context.writeAndFlush(wrapOutboundOut(ByteBuffer()), promise: promise)
    }

    /// Closes the connection after a protocol violation, since later bytes cannot be interpreted.
    func failConnection(_ reason: String) {
        links.peers[member]?.statistics.protocolViolations += 1
        links.logEvent(.protocolViolation(member, reason: reason))
        handleEnd(.broken(reason))
        context?.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        handleEnd(.closed)
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { close() }

    private func handleEnd(_ end: ConnectionEnd) {
        let previous = phase
        phase = .ended
        input = PeerFrameDecoder()
        parts = PartAssembler()
        switch previous {
        case .ended: return
        case .snapshot(let receiver): receiver.connectionEnded(self, end.text)
        case .handshaking, .messages, .closing: break
        }
        links.inboundConnectionEnded(self)
    }

    func close() {
        handleEnd(.closed)
        context?.close(promise: nil)
    }

    /// Called once a second.
    func checkDeadline() {
        silentSeconds += 1
        let timeoutSeconds: Int
        switch phase {
        case .handshaking, .closing: timeoutSeconds = links.limits.handshakeTimeoutSeconds
        case .messages: timeoutSeconds = links.limits.idleTimeoutSeconds
        case .snapshot(let receiver):
            // The sender is expected to be silent while the receiver is working.
            if receiver.isWorking { silentSeconds = 0 }
            timeoutSeconds = links.limits.transferIdleTimeoutSeconds
        case .ended: return
        }
        if silentSeconds > timeoutSeconds { close() }
    }
}
