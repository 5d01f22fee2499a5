import Codec
import Glibc
import HTTPTransport
import NIOCore
import Raft

/// The reason a peer connection ended.
enum ConnectionEnd: Sendable {
    case notConnected(DialError)
    /// The handshake was rejected by the peer, or by this member if `isLocal` is true.
    case rejected(HandshakeRejection, peerCluster: ClusterID, isLocal: Bool)
    /// A protocol violation, timeout or I/O error.
    case broken(String)
    /// An HTTP server has answered the handshake; see `PeerLogEvent.answeredWithHTTP`.
    case http(mayBeEtcd: Bool)
    case closed

    var text: String {
        switch self {
        case .notConnected(let error): error.text
        case .rejected(let rejection, _, _): rejection.text
        case .broken(let reason): reason
        case .http: "it answers with HTTP"
        case .closed: "connection closed"
        }
    }
}

/// Receives the events of a `DialedConnection`, on the event loop.
protocol DialedConnectionOwner: AnyObject {
    /// Both sides have accepted the handshake.
    func connectionOpened(_ connection: DialedConnection)
    /// - Parameter body: The frame body, starting with the kind.
    func handleFrame(_ kind: FrameKind, _ body: [UInt8], on connection: DialedConnection)
    /// The kernel has accepted pending output, so more can be written.
    func connectionBecameWritable(_ connection: DialedConnection)
    /// Called once, as the last event.
    func connectionEnded(_ connection: DialedConnection, _ end: ConnectionEnd)
}

/// An outbound peer connection: connects or adopts a reverse connection, exchanges handshakes, then carries frames.
/// Confined to the event loop.
final class DialedConnection: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private enum Phase {
        case connecting
        case handshaking
        case open
        case ended
    }

    /// The response of Go's HTTP server to the preface.
    private static let etcdResponse =
        "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close"

    /// Nil for a reverse connection.
    let url: HTTPURL?
    private let handshake: Handshake
    private let links: PeerLinks
    /// Weak, because the owner retains this connection.
    private weak var owner: (any DialedConnectionOwner)?
    private var phase = Phase.connecting
    private var input = PeerFrameDecoder()
    private var context: ChannelHandlerContext?
    private var deadline: Scheduled<Void>?
    /// Bytes passed to `write` so far.
    private(set) var writtenBytes = 0

    init(
        _ purpose: Handshake.Purpose, to member: MemberID, at url: HTTPURL?, links: PeerLinks,
        owner: any DialedConnectionOwner
    ) {
        self.url = url
        self.links = links
        self.owner = owner
        handshake = Handshake(purpose, from: links.identity, to: member)
    }

    var isReverse: Bool { url == nil }
    var awaitsReverseConnection: Bool { isReverse && phase == .connecting }

    /// Dials the URL or, without one, waits for `adopt`.
    func start() {
        guard let url else { return setDeadline("the peer did not open a reverse connection") }
        PeerDialer.connect(to: url, on: links.loop, links.limits, links.tls).assumeIsolated().whenComplete { result in
            switch result {
            case .failure(let error): self.end(.notConnected(DialError(error)))
            case .success(let channel): self.adopt(channel)
            }
        }
    }

    func adopt(_ channel: any Channel) {
        guard case .connecting = phase else { return channel.close(promise: nil) }
        do {
            try setOptions(of: channel)
            try channel.pipeline.syncOperations.addHandler(self)
        } catch {
            channel.close(promise: nil)
            end(.closed)
        }
    }

    private func setOptions(of channel: any Channel) throws {
        guard handshake.purpose == .messages else { return }
        // Bytes in the channel's and the kernel's buffers cannot be overtaken by a heartbeat, so keep the unsent part
        // small.
        let options = channel.syncOptions
        let high = PeerLimits.maxUnsentBytes
        try options?.setOption(.writeBufferWaterMark, value: .init(low: high / 2, high: high))
        guard channel.localAddress?.port != nil else { return }
        try options?.setOption(.tcpOption(.notSentLowWater), value: high)
        try options?.setOption(
            .tcpOption(.init(rawValue: TCP_USER_TIMEOUT)), value: links.limits.tcpUserTimeoutMilliseconds)
    }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        if context.channel.isActive { sendHandshake(context) }
    }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func channelActive(context: ChannelHandlerContext) {
        sendHandshake(context)
        context.fireChannelActive()
    }

    private func sendHandshake(_ context: ChannelHandlerContext) {
        guard case .connecting = phase else { return }
        phase = .handshaking
        var first = ByteBuffer(bytes: isReverse ? [] : Handshake.preface)
        first.writeImmutableBuffer(Frame.wrap(.handshake) { handshake.encode(into: &$0) })
        setDeadline("handshake timed out")
        context.writeAndFlush(wrapOutboundOut(first), promise: nil)
    }

    private func setDeadline(_ reason: String) {
        deadline?.cancel()
        deadline = links.loop.assumeIsolated().scheduleTask(in: .seconds(Int64(links.limits.handshakeTimeoutSeconds))) {
            self.end(.broken(reason))
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if case .ended = phase { return }
        input.append(unwrapInboundIn(data))
        if phase == .handshaking, input.starts(with: "HTTP") {
            return end(.http(mayBeEtcd: input.starts(with: Self.etcdResponse)))
        }
        while phase != .ended {
            let maxBytes = phase == .open ? PeerLimits.maxSnapshotHeaderBytes : PeerLimits.maxHandshakeBytes
            switch input.next(maxBytes: maxBytes) {
            case .incomplete: return
            case .invalid(let reason): return end(.broken(reason))
            case .unknown(let kind): return end(.broken("frame of unknown kind \(kind)"))
            case .frame(let kind, let body): handleFrame(kind, body)
            }
        }
    }

    private func handleFrame(_ kind: FrameKind, _ body: [UInt8]) {
        guard case .handshaking = phase else {
            owner?.handleFrame(kind, body, on: self)
            return
        }
        guard kind == .handshakeReply, let reply = HandshakeReply(body) else {
            return end(.broken("expected a handshake reply"))
        }
        let cluster = reply.handshake.cluster
        if let rejection = reply.rejection { return end(.rejected(rejection, peerCluster: cluster, isLocal: false)) }
        if let rejection = links.rejection(of: reply.handshake, expected: handshake.to) {
            return end(.rejected(rejection, peerCluster: cluster, isLocal: true))
        }
        deadline?.cancel()
        phase = .open
        owner?.connectionOpened(self)
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if case .open = phase, context.channel.isWritable { owner?.connectionBecameWritable(self) }
        context.fireChannelWritabilityChanged()
    }

    func channelInactive(context: ChannelHandlerContext) {
        end(.closed)
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        end(error is IOError ? .broken(DialError(error).text) : .closed)
    }

    func end(_ reason: ConnectionEnd) {
        if case .ended = phase { return }
        phase = .ended
        deadline?.cancel()
        input = PeerFrameDecoder()
        context?.close(promise: nil)
        owner.take()?.connectionEnded(self, reason)
    }

    /// Closes without notifying the owner.
    func abandon() {
        owner = nil
        end(.closed)
    }

    // MARK: Sending (frames are discarded unless the connection is open)

    func write(_ frame: ByteBuffer) {
        guard case .open = phase, let context else { return }
        writtenBytes += frame.readableBytes
        context.write(wrapOutboundOut(frame), promise: nil)
    }

    func flush() { context?.flush() }

    /// Calls `done` once the kernel has accepted the bytes, or never will.
    func send(_ frame: ByteBuffer, done: @escaping () -> Void) {
        guard case .open = phase, let context else { return done() }
        let promise = context.eventLoop.makePromise(of: Void.self)
        promise.futureResult.assumeIsolated().whenComplete { _ in done() }
        context.writeAndFlush(wrapOutboundOut(frame), promise: promise)
    }

    /// False while the channel's write buffer is above its watermark.
    var isWritable: Bool { context?.channel.isWritable ?? false }

    /// Bytes that the kernel has not accepted yet.
    var unsentBytes: Int { (try? context?.channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0 }
}
