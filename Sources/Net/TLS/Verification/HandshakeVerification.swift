import Background
import NIOCore
import NIOSSL
import NIOTLS

/// Verifies the other side's certificates during one handshake. It follows the TLS handler in the pipeline until the handshake is
/// complete. Confined to the connection's event loop.
///
/// A rejected client gets no session ticket with which it could resume unchecked. Tickets from before a change of the CA file or the
/// revocation list are void too, because new files come with a new TLS context.
final class HandshakeVerification: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer

    private let verifier: ChainVerifier
    private let purpose: ChainVerifier.Purpose
    private let pool: BackgroundPool
    /// Returns the reason if the name of a trusted certificate is not allowed.
    private let nameRejection: (NIOSSLCertificate) -> String?
    private var context: ChannelHandlerContext?
    fileprivate var isVerifying = false
    private var cancelVerification: (() -> Void)?
    private var isReadDeferred = false
    private var rejection: (any Error)?

    /// Limits the size of a chain times the number that wait, because BoringSSL's form of a certificate can be many times as large
    /// as its encoding. A listener has too few handshakes in progress for a chain of 8 KiB to reach it.
    private static let maxWaitingBytes = 8 << 20

    init(
        _ verifier: ChainVerifier, for purpose: ChainVerifier.Purpose, on pool: BackgroundPool,
        nameRejection: @escaping (NIOSSLCertificate) -> String?
    ) {
        (self.verifier, self.purpose, self.pool, self.nameRejection) = (verifier, purpose, pool, nameRejection)
    }

    /// NIOSSL's verification callback.
    func verify(_ presented: [NIOSSLCertificate], _ result: EventLoopPromise<NIOSSLVerificationResult>) {
        guard let context else { return result.succeed(.failed) }
        isVerifying = true
        let (loop, inputCloseDelay) = (context.eventLoop, InputCloseDelay())
        // This fails only if the connection is already closed.
        try? context.pipeline.syncOperations.addHandler(inputCloseDelay, position: .first)
        let verified = context.eventLoop.makePromise(of: Void.self)
        verified.futureResult.assumeIsolated().whenComplete { outcome in
            self.isVerifying = false
            if case .failure(let error) = outcome { self.rejection = error }
            self.rejection = self.rejection ?? presented.first.flatMap(self.nameRejection).map { TLSError($0) }
            result.succeed(self.rejection == nil ? .certificateVerified : .failed)
            if self.isReadDeferred { self.context?.read() }
            // NIOSSL resumes the handshake in a task that it has just scheduled, and this one runs after it.
            loop.assumeIsolated().execute { inputCloseDelay.finish() }
        }
        let bytes = presented.reduce(0) { $0 + ((try? $1.toDERBytes().count) ?? 0) }
        guard bytes * pool.waitingCount <= Self.maxWaitingBytes else {
            return verified.fail(TLSError("tls: too many certificates are waiting to be verified"))
        }
        let withdraw = pool.submit(from: Array("\(context.remoteAddress?.ipAddress ?? ""):".utf8)) { [verifier, purpose] in
            verified.completeWith(Result { try verifier.verify(presented, for: purpose) })
        }
        cancelVerification = { if withdraw() { verified.fail(ChannelError.ioOnClosedChannel) } }
    }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        if let cancel = cancelVerification.take() { cancel() }
    }

    /// While the handshake is suspended, NIOSSL would buffer all input without a limit.
    func read(context: ChannelHandlerContext) {
        if isVerifying { isReadDeferred = true } else { context.read() }
    }

    /// NIOSSL's own error does not say why the certificate was rejected. The close that follows causes a second error, which is kept.
    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.fireErrorCaught(rejection.take() ?? error) }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        context.fireUserInboundEventTriggered(event)
        guard case .handshakeCompleted = event as? TLSUserEvent, self.context != nil else { return }
        context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
    }
}

extension ChannelPipeline.SynchronousOperations {
    /// Whether the handshake is suspended until this side has verified the other's certificates.
    package var isVerifyingCertificates: Bool { (try? handler(type: HandshakeVerification.self))?.isVerifying ?? false }
}

/// Keeps the end of the input from the TLS handler while the handshake is suspended, because NIOSSL would fail the handshake.
/// A TLS 1.3 client may send its certificate, its request and the end of its output without waiting for the server.
private final class InputCloseDelay: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer

    private var context: ChannelHandlerContext?
    private var isInputClosed = false

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .inputClosed = event as? ChannelEvent {
            isInputClosed = true
        } else {
            context.fireUserInboundEventTriggered(event)
        }
    }

    /// Delivers the end of the input, if it has arrived, and leaves the pipeline.
    func finish() {
        if isInputClosed { context?.fireUserInboundEventTriggered(ChannelEvent.inputClosed) }
        if let context { context.pipeline.syncOperations.removeHandler(context: context, promise: nil) }
    }
}
