import NIOCore

/// A protocol that shares a port with HTTP/1.1 and is recognized by a preface with which no HTTP/1.1 request starts.
package struct SecondaryProtocol {
    /// The first bytes of every connection. They are consumed before the protocol's handlers see any input.
    package var preface: [UInt8]
    /// Whether TLS ports offer `h2` in ALPN.
    package var isHTTP2 = false
    /// Adds the protocol's handlers to the channel; they then receive the bytes after the preface. A thrown error
    /// closes the connection, and so does a half-close by the client.
    package var begin: (any Channel, AcceptedSocket) throws -> Void

    package init(preface: [UInt8], begin: @escaping (any Channel, AcceptedSocket) throws -> Void) {
        self.preface = preface
        self.begin = begin
    }
}

/// Describes an accepted connection to the secondary protocol.
package struct AcceptedSocket {
    package let isEncrypted: Bool
    /// The common name of the verified client certificate; empty if there is none or none is required.
    package let commonName: [UInt8]
    /// Closes the connection immediately, discarding unsent output and without close_notify.
    package let close: () -> Void
    /// The listener that accepted the connection.
    package let listener: Listener?
    /// Names the handler that knows when the connection is idle. Without one it is never evicted.
    package fileprivate(set) var allowEviction: (any EvictableConnection) -> Void = { _ in }

    package init(isEncrypted: Bool, commonName: [UInt8], listener: Listener? = nil, close: @escaping () -> Void) {
        self.isEncrypted = isEncrypted
        self.commonName = commonName
        self.listener = listener
        self.close = close
    }
}

/// Selects the protocol of a new connection from its first bytes. For HTTP/1.1 it removes itself. For the secondary
/// protocol it stays in the pipeline and forwards all events, so that the connection is still counted. Confined to the
/// listener's event loop.
final class ProtocolSniffer: ChannelInboundHandler, RemovableChannelHandler, ConnectionListElement {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer

    private enum Phase {
        case waiting
        /// The secondary protocol handles the connection.
        case secondaryProtocol
        /// HTTP/1.1 handles the connection, and this handler is being removed.
        case handedOver
    }

    let listener: Listener
    var position = 0
    private let start = NIODeadline.now()
    private weak var secondaryHandler: (any EvictableConnection)?
    private let secondary: SecondaryProtocol
    private let tlsSession: TLSSessionInfo?
    private let deadline: Int
    private var phase = Phase.waiting
    private var input = ByteBuffer()
    private var context: ChannelHandlerContext?

    init(listener: Listener, secondary: SecondaryProtocol, tlsSession: TLSSessionInfo?) {
        self.listener = listener
        self.secondary = secondary
        self.tlsSession = tlsSession
        deadline = listener.second + listener.limits.headTimeoutSeconds
    }

    var idleSince: NIODeadline? {
        if tlsSession?.hasCertificate == true { return nil }
        return phase == .waiting ? start : secondaryHandler?.idleSince.map { max($0, start) }
    }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) {
        listener.remove(self)
        self.context = nil
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard case .waiting = phase else { return context.fireChannelRead(data) }
        var received = unwrapInboundIn(data)
        if input.readableBytes == 0 {
            input = received
        } else {
            input.writeBuffer(&received)
        }
        let count = min(input.readableBytes, secondary.preface.count)
        guard input.readableBytesView.prefix(count).elementsEqual(secondary.preface.prefix(count)) else {
            return switchToHTTP(context)
        }
        if count == secondary.preface.count { switchToSecondary(context) }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .some(.inputClosed) = event as? ChannelEvent {
            switch phase {
            // EOF inside the preface. This is no valid HTTP request either, but `HTTP1Connection` handles the close.
            case .waiting: return switchToHTTP(context, event)
            case .secondaryProtocol: return context.close(promise: nil)
            case .handedOver: break
            }
        }
        context.fireUserInboundEventTriggered(event)
    }

    func channelInactive(context: ChannelHandlerContext) {
        listener.remove(self)
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if case .waiting = phase { return context.close(promise: nil) }
        context.fireErrorCaught(error)
    }

    /// - Parameter event: An event to fire after the buffered bytes.
    private func switchToHTTP(_ context: ChannelHandlerContext, _ event: Any? = nil) {
        phase = .handedOver
        listener.remove(self)
        do {
            try listener.addHTTP(to: context.channel, tlsSession: tlsSession, at: .after(self))
        } catch {
            return context.close(promise: nil)
        }
        if input.readableBytes > 0 { context.fireChannelRead(wrapInboundOut(input)) }
        input = ByteBuffer()
        if let event { context.fireUserInboundEventTriggered(event) }
        // This must come last: a removed handler cannot forward events.
        context.pipeline.syncOperations.removeHandler(self, promise: nil)
    }

    private func switchToSecondary(_ context: ChannelHandlerContext) {
        phase = .secondaryProtocol
        input.moveReaderIndex(forwardBy: secondary.preface.count)
        do {
            var socket = AcceptedSocket(
                isEncrypted: tlsSession != nil, commonName: tlsSession?.commonName ?? [], listener: listener
            ) { [weak self] in
                self?.close()
            }
            socket.allowEviction = { [weak self] in self?.secondaryHandler = $0 }
            try secondary.begin(context.channel, socket)
        } catch {
            return context.close(promise: nil)
        }
        if input.readableBytes > 0 { context.fireChannelRead(wrapInboundOut(input)) }
        input = ByteBuffer()
    }

    func close() {
        (tlsSession?.socket ?? context)?.close(promise: nil)
    }

    /// Called once a second.
    func checkDeadline() {
        if case .waiting = phase, listener.second > deadline { close() }
    }

    /// Graceful shutdown: closes the connection if it has no protocol yet. The secondary protocol drains its own
    /// connections.
    func drain() {
        if case .waiting = phase { close() }
    }
}
