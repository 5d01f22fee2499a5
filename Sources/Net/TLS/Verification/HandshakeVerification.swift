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
    private let queue: VerificationQueue
    /// Returns the reason if the name of a trusted certificate is not allowed.
    private let nameRejection: (NIOSSLCertificate) -> String?
    private var context: ChannelHandlerContext?
    private var isVerifying = false
    private var isReadDeferred = false
    private var rejection: (any Error)?

    init(
        _ verifier: ChainVerifier, for purpose: ChainVerifier.Purpose, on queue: VerificationQueue,
        nameRejection: @escaping (NIOSSLCertificate) -> String?
    ) {
        (self.verifier, self.purpose, self.queue, self.nameRejection) = (verifier, purpose, queue, nameRejection)
    }

    /// NIOSSL's verification callback.
    func verify(_ presented: [NIOSSLCertificate], _ result: EventLoopPromise<NIOSSLVerificationResult>) {
        guard let context else { return result.succeed(.failed) }
        isVerifying = true
        let verified = context.eventLoop.makePromise(of: Void.self)
        verified.futureResult.assumeIsolated().whenComplete { outcome in
            self.isVerifying = false
            if case .failure(let error) = outcome { self.rejection = error }
            self.rejection = self.rejection ?? presented.first.flatMap(self.nameRejection).map { TLSError($0) }
            result.succeed(self.rejection == nil ? .certificateVerified : .failed)
            if self.isReadDeferred { self.context?.read() }
        }
        queue.submit(from: context.remoteAddress?.ipAddress ?? "") { [verifier, purpose] in
            do {
                verified.succeed(try await verifier.verify(presented, for: purpose))
            } catch {
                verified.fail(error)
            }
        } reject: {
            verified.fail(TLSError("tls: too many certificates are waiting to be verified"))
        }
    }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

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
