import Background
import NIOCore
import NIOSSL
import NIOTLS

/// Verifies the other side's certificates during one handshake. It follows the TLS handler in the pipeline until the
/// handshake is complete. Confined to the connection's event loop.
///
/// A rejected client gets no session ticket with which it could resume unchecked. Tickets from before a change of the
/// CA file or the revocation list are void too, because new files come with a new TLS context.
final class HandshakeVerification: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer

    private let verifier: ChainVerifier
    private let purpose: ChainVerifier.Purpose
    private let pool: BackgroundPool
    /// Returns the reason if the name of a trusted certificate is not allowed.
    private let nameRejection: (NIOSSLCertificate) -> String?
    private var context: ChannelHandlerContext?
    private let gate: HandshakeGate
    private var cancelVerification: (() -> Void)?
    private var rejection: (any Error)?

    init(
        _ verifier: ChainVerifier, for purpose: ChainVerifier.Purpose, on pool: BackgroundPool, permits: FairSemaphore,
        nameRejection: @escaping (NIOSSLCertificate) -> String?
    ) {
        self.verifier = verifier
        self.purpose = purpose
        self.pool = pool
        self.nameRejection = nameRejection
        gate = HandshakeGate(permits)
    }

    /// NIOSSL's verification callback.
    func verify(_ presented: [NIOSSLCertificate], _ result: EventLoopPromise<NIOSSLVerificationResult>) {
        guard let context else { return result.succeed(.failed) }
        gate.phase = .verifying
        let verified = context.eventLoop.makePromise(of: Void.self)
        verified.futureResult.assumeIsolated().whenComplete { outcome in
            if case .failure(let error) = outcome { self.rejection = error }
            self.rejection = self.rejection ?? presented.first.flatMap(self.nameRejection).map { TLSError($0) }
            result.succeed(self.rejection == nil ? .certificateVerified : .failed)
            // NIOSSL resumes the handshake in a task that it has just scheduled, and this one runs after it.
            verified.futureResult.eventLoop.assumeIsolated().execute(self.gate.finish)
        }
        let withdraw = pool.submit(from: context.hostAddress) { [verifier, purpose] in
            verified.completeWith(Result { try verifier.verify(presented, for: purpose) })
        }
        cancelVerification = { if withdraw() { verified.fail(ChannelError.ioOnClosedChannel) } }
    }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        // This fails only if the connection is already closed.
        try? context.pipeline.syncOperations.addHandler(gate, position: .first)
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        gate.permit = nil
        if let cancel = cancelVerification.take() { cancel() }
    }

    /// NIOSSL's own error does not say why the certificate was rejected. The close that follows causes a second error,
    /// which is kept.
    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        context.fireErrorCaught(rejection.take() ?? error)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        context.fireUserInboundEventTriggered(event)
        guard case .handshakeCompleted = event as? TLSUserEvent, self.context != nil else { return }
        gate.phase = .complete
        context.eventLoop.assumeIsolated().execute(gate.finish)
        context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
    }
}

extension ChannelPipeline.SynchronousOperations {
    /// Whether the handshake is suspended until this side has verified the other's certificates.
    package var isVerifyingCertificates: Bool { (try? handler(type: HandshakeGate.self))?.phase == .verifying }
    /// Also true while a large handshake waits for its permit.
    package var isHandshakeSuspended: Bool { (try? handler(type: HandshakeGate.self))?.isSuspended ?? false }
}

extension ChannelHandlerContext {
    fileprivate var hostAddress: [UInt8] { Array("\(remoteAddress?.ipAddress ?? ""):".utf8) }
}

/// Keeps input from the TLS handler while the handshake is suspended. NIOSSL would buffer it without a limit, and fail
/// at its end, which a TLS 1.3 client may send without waiting for the server.
///
/// A large handshake also waits here for a permit, because BoringSSL's form of a certificate can be many times its
/// encoded size.
private final class HandshakeGate: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer

    enum Phase { case receiving, verifying, complete }

    var phase = Phase.receiving
    var permit: FairSemaphore.Permit?
    private let permits: FairSemaphore
    private var context: ChannelHandlerContext?
    private var bytesUntilPermit = 12 << 10
    private var held: [NIOAny] = []
    private var isInputClosed = false
    private var isReadDeferred = false

    init(_ permits: FairSemaphore) { self.permits = permits }

    var isSuspended: Bool { phase == .verifying || permit?.isGranted == false }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }
    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }
    func read(context: ChannelHandlerContext) { if isSuspended { isReadDeferred = true } else { context.read() } }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        bytesUntilPermit -= unwrapInboundIn(data).readableBytes
        if bytesUntilPermit < 0, phase == .receiving, permit == nil {
            permit = permits.acquire(from: context.hostAddress, on: context.eventLoop) { _ in self.resume() }
        }
        if permit?.isGranted == false { held.append(data) } else { context.fireChannelRead(data) }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard isSuspended, case .inputClosed = event as? ChannelEvent else {
            return context.fireUserInboundEventTriggered(event)
        }
        isInputClosed = true
    }

    private func resume() {
        for data in held { context?.fireChannelRead(data) }
        if !exchange(&held, with: []).isEmpty { context?.fireChannelReadComplete() }
        if isSuspended { return }
        if exchange(&isReadDeferred, with: false) { context?.read() }
        if exchange(&isInputClosed, with: false) { context?.fireUserInboundEventTriggered(ChannelEvent.inputClosed) }
    }

    /// Delivers what was delayed, and leaves the pipeline.
    func finish() {
        phase = .complete
        resume()
        if let context { context.pipeline.syncOperations.removeHandler(context: context, promise: nil) }
    }
}
