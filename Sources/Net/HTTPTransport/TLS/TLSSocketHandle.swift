import NIOCore
import NIOSSL

/// Closes the socket of a TLS connection immediately, bypassing the TLS handler. A normal close sends close_notify and waits for
/// the reply, which only suits a responsive client. Confined to the event loop.
struct TLSSocketHandle {
    private let tlsContext: ChannelHandlerContext

    /// - Parameter handler: A handler in `pipeline`.
    init(of handler: NIOSSLHandler, in pipeline: ChannelPipeline.SynchronousOperations) throws {
        tlsContext = try pipeline.context(handler: handler)
    }

    /// Does nothing if the connection is already closed.
    func close() { tlsContext.close(promise: nil) }
}
