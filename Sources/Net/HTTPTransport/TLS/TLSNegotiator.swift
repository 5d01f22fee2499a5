import Background
import NIOCore
import NIOSSL
import NIOTLS
import TLS

/// Runs the TLS handshake of a new connection, applies the admission rules and hands the connection to its application
/// protocol. It is the only place that decides whether a connection uses TLS. Confined to the listener's event loop.
///
/// No TLS state is allocated before the first record has arrived and it is this client's turn. A connection that does
/// not start with a handshake is closed, or served in plaintext if the port allows both schemes.
final class TLSNegotiator: ChannelDuplexHandler, RemovableChannelHandler, ConnectionListElement {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = ByteBuffer

    private enum Phase {
        case waiting
        case handshaking(NIOSSLServerHandler, socket: ChannelHandlerContext)
        /// The handshake is complete, and DNS lookups are checking the certificate against the client's address.
        case resolvingNames(socket: ChannelHandlerContext)
        case handedOver
    }

    let listener: Listener
    var position = 0
    var idleSince: NIODeadline? { start }
    private let start = NIODeadline.now()
    private var deadline: Int
    private let policy: TLSPolicy
    private let allowsPlaintext: Bool
    private var phase = Phase.waiting
    private var input = ByteBuffer()
    private var permit: FairSemaphore.Permit?
    /// The time for which the handshake has held its permit and waited for the client.
    private var stalledSeconds = 0
    private var isReadDeferred = false
    private var context: ChannelHandlerContext?

    /// The first byte of a TLS connection: the record type of a handshake (RFC 8446 §5.1). No HTTP request begins with
    /// it.
    private static let handshakeByte: UInt8 = 22
    private static let recordHeaderBytes = 5
    private static let maxRecordBytes = 16 << 10
    /// Applies only while other handshakes wait. They get their turn within the 5 s that clients commonly allow.
    private static let maxStalledSeconds = 3

    init(listener: Listener, policy: TLSPolicy, allowsPlaintext: Bool) {
        self.listener = listener
        self.policy = policy
        self.allowsPlaintext = allowsPlaintext
        deadline = listener.second + listener.limits.handshakeTimeoutSeconds
    }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) {
        listener.remove(self)
        self.context = nil
        permit = nil
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch phase {
        case .waiting: handleFirstBytes(context, with: unwrapInboundIn(data))
        // The TLS handler passes on no data before the handshake is complete.
        case .handshaking: break
        case .resolvingNames: input.writeImmutableBuffer(unwrapInboundIn(data))
        case .handedOver: context.fireChannelRead(data)
        }
    }

    func read(context: ChannelHandlerContext) {
        if case .resolvingNames = phase { isReadDeferred = true } else { context.read() }
    }

    private func handleFirstBytes(_ context: ChannelHandlerContext, with bytes: ByteBuffer) {
        input.writeImmutableBuffer(bytes)
        guard let first = input.readableBytesView.first else { return }
        guard first == Self.handshakeByte else {
            return allowsPlaintext ? handOver(from: context, tlsSession: nil) : close()
        }
        guard let length = input.getInteger(at: 3, as: UInt16.self).map({ Int($0) }),
            length > Self.maxRecordBytes || input.readableBytes >= Self.recordHeaderBytes + length
        else { return }
        if permit == nil {
            permit = listener.handshakePermits.acquire(
                from: ClientAddress.text(context.remoteAddress), on: listener.loop
            ) { _ in
                if context.channel.isActive { self.startHandshake(context) }
            }
        }
        if permit?.isGranted == true { return startHandshake(context) }
        // A client sends only its hello before the server responds.
        if input.readableBytes > Self.maxRecordBytes { close() }
    }

    private func startHandshake(_ context: ChannelHandlerContext) {
        let bytes = exchange(&input, with: ByteBuffer())
        do {
            let offersHTTP2 = listener.secondaryProtocol?.isHTTP2 ?? false
            let pipeline = context.pipeline.syncOperations
            let handler = try policy.addServerHandlers(to: pipeline, before: self, offersHTTP2: offersHTTP2)
            phase = .handshaking(handler, socket: try pipeline.context(handler: handler))
            // Replay the bytes from the head of the pipeline, through the new TLS handler.
            pipeline.fireChannelRead(NIOAny(bytes))
        } catch {
            close()
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        switch phase {
        case .waiting, .resolvingNames:
            if case .some(.inputClosed) = event as? ChannelEvent { return close() }
        case .handshaking(let handler, let socket):
            // The listener recognizes HTTP/2 by its connection preface, so the ALPN result is not needed.
            if case .some(.handshakeCompleted) = event as? TLSUserEvent {
                return checkAdmission(context, handler, socket: socket)
            }
            // Any cause has already been delivered to `errorCaught`.
            if case .some(.inputClosed) = event as? ChannelEvent { return close() }
        case .handedOver: break
        }
        context.fireUserInboundEventTriggered(event)
    }

    private func checkAdmission(
        _ context: ChannelHandlerContext, _ handler: NIOSSLServerHandler, socket: ChannelHandlerContext
    ) {
        let address = context.remoteAddress?.ipAddress
        switch policy.checkAdmission(handler.peerCertificate, from: address) {
        case .admitted(let info): admit(context, socket, info)
        case .rejected(let reason): reject(reason)
        case .needsDNSLookup(let info):
            phase = .resolvingNames(socket: socket)
            let timeout = TimeAmount.seconds(Int64(listener.limits.handshakeTimeoutSeconds))
            let admission = NameResolver.certificates.admit(
                info, from: address ?? "", within: timeout, on: listener.loop)
            admission.assumeIsolated().whenComplete { result in
                guard case .resolvingNames(let socket) = self.phase, let context = self.context else { return }
                switch result {
                case .success(.admitted(let info)): self.admit(context, socket, info)
                case .success(.rejected(let reason)): self.reject(reason)
                case .success(.needsDNSLookup), .failure: self.reject(TLSPolicy.dnsTimeoutMessage)
                }
            }
        }
    }

    private func admit(_ context: ChannelHandlerContext, _ socket: ChannelHandlerContext, _ info: CertificateInfo?) {
        // A certificate identifies a user only if client certificates are required, as in etcd.
        let name = policy.settings.requiresCertificate ? info?.commonName ?? "" : ""
        let session = TLSSessionInfo(socket: socket, commonName: Array(name.utf8), hasCertificate: info != nil)
        handOver(from: context, tlsSession: session)
    }

    private func handOver(from context: ChannelHandlerContext, tlsSession: TLSSessionInfo?) {
        let buffered = exchange(&input, with: ByteBuffer())
        phase = .handedOver
        listener.remove(self)
        do {
            try listener.startProtocol(context.channel, tlsSession: tlsSession, at: .after(self))
        } catch {
            return close()
        }
        if buffered.readableBytes > 0 {
            context.fireChannelRead(wrapInboundOut(buffered))
            context.fireChannelReadComplete()
        }
        if isReadDeferred { context.read() }
        // This must come last: a removed handler cannot forward events.
        context.pipeline.syncOperations.removeHandler(self, promise: nil)
    }

    private func reject(_ reason: String) {
        listener.reportRejectedHandshake(context?.remoteAddress, reason)
        close()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        switch phase {
        case .waiting, .resolvingNames: close()
        case .handshaking:
            // A disconnect during the handshake is not logged, because port scanners and load balancers cause many.
            if let reason = TLSErrorText.text(error), reason != "EOF" { reject(reason) } else { close() }
        case .handedOver: context.fireErrorCaught(error)
        }
    }

    func channelInactive(context: ChannelHandlerContext) {
        listener.remove(self)
        context.fireChannelInactive()
    }

    /// Closes without close_notify, since no application protocol has started yet.
    func close() {
        switch phase {
        case .handshaking(_, let socket), .resolvingNames(let socket):
            // The TLS handler has already written its alert, if any.
            socket.close(promise: nil)
        case .waiting, .handedOver: context?.close(promise: nil)
        }
    }

    /// Called once a second.
    func checkDeadline() {
        if let permit, let context {
            let pipeline = context.pipeline.syncOperations
            if !permit.isGranted || pipeline.isHandshakeSuspended { deadline += 1 }
            // Otherwise padding would let a stalled client keep its permit.
            if permit.isGranted, !pipeline.isVerifyingCertificates { stalledSeconds += 1 }
        }
        if listener.second > deadline { close() }
    }

    /// Closes one stalled handshake, the oldest first, for each that waits for a permit.
    ///
    /// Every other permit goes to the newest one, which would otherwise wait until all before it have stalled in their
    /// turn.
    static func replaceStalled(among all: [TLSNegotiator]) {
        let stalled = all.filter { $0.stalledSeconds > maxStalledSeconds }.sorted { $0.start < $1.start }
        var waiting = all.filter { $0.permit?.isGranted == false }.sorted { $0.start < $1.start }
        for (number, old) in stalled.prefix(waiting.count).enumerated() {
            old.close()
            guard number.isMultiple(of: 2), let new = waiting.popLast(), let context = new.context else { continue }
            new.permit = old.permit.take()
            new.startHandshake(context)
        }
    }
}
