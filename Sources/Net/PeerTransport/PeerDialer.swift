import Glibc
import HTTPTransport
import NIOCore
import NIOPosix
import NIOSSL
import NIOTLS
import TLS

/// The reason a connection attempt failed.
struct DialError: Equatable, Sendable {
    var text: String
    /// Whether the peer's host is reachable but no process listens at the address.
    var isRefused = false

    init(_ error: any Error) {
        switch error {
        case let error as IOError:
            text = String(cString: strerror(error.errnoCode))
            // A missing Unix domain socket is equivalent to a refused connection.
            isRefused = error.errnoCode == ECONNREFUSED || error.errnoCode == ENOENT
        case let error as NIOConnectionError:
            let failures = error.connectionErrors.map { DialError($0.error) }
            text = failures.first?.text ?? "cannot resolve \(error.host)"
            isRefused = !failures.isEmpty && failures.allSatisfy(\.isRefused)
        case ChannelError.connectTimeout:
            text = "connection timed out"
        default:
            text = "\(error)"
        }
    }
}

/// Opens this member's outbound peer connections.
enum PeerDialer {
    /// Returns a channel that is ready for the peer handshake. With TLS, the server's certificate has been verified and
    /// admitted.
    static func connect(
        to url: HTTPURL, on loop: any EventLoop, _ limits: PeerLimits, _ tls: TLSPolicy
    ) -> EventLoopFuture<any Channel> {
        let bootstrap = ClientBootstrap(group: loop)
            .connectTimeout(.milliseconds(Int64(limits.connectTimeoutMilliseconds)))
        guard url.isEncrypted else { return connect(bootstrap, to: url, on: loop, limits) }
        let timeoutSeconds = Int64(limits.handshakeTimeoutSeconds)
        // A name may resolve to several addresses, and each attempt has its own channel.
        let encrypting = bootstrap.channelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                let handler = try tls.addClientHandlers(to: channel.pipeline.syncOperations, host: url.serverName)
                let gate = TLSHandshakeGate(handler, tls, on: channel.eventLoop, timeoutSeconds: timeoutSeconds)
                try channel.pipeline.syncOperations.addHandler(gate)
            }
        }
        return connect(encrypting, to: url, on: loop, limits).flatMap { channel in
            do {
                let pipeline = channel.pipeline.syncOperations
                let gate = NIOLoopBound(try pipeline.handler(type: TLSHandshakeGate.self), eventLoop: channel.eventLoop)
                return gate.value.completion.futureResult.map {
                    channel.pipeline.syncOperations.removeHandler(gate.value, promise: nil)
                    return channel
                }
            } catch {
                return channel.eventLoop.makeFailedFuture(error)
            }
        }
    }

    private static func connect(
        _ bootstrap: ClientBootstrap, to url: HTTPURL, on loop: any EventLoop, _ limits: PeerLimits
    ) -> EventLoopFuture<any Channel> {
        switch url.address {
        case .unixSocket(let path): return bootstrap.connect(unixDomainSocketPath: path)
        case .host(let host, let port):
            var bootstrap = bootstrap.channelOption(.tcpOption(.tcp_nodelay), value: 1)
                .channelOption(.socketOption(.so_keepalive), value: 1)
            if let address = limits.localAddress { bootstrap = bootstrap.bind(to: address) }
            // A peer that listens on "localhost" uses its IPv4 address, as in etcd. This also keeps the resolver out of
            // a failover.
            let literal = host == "localhost" ? "127.0.0.1" : host
            if let address = try? SocketAddress(ipAddress: literal, port: port) {
                return bootstrap.connect(to: address)
            }
            // The connect timeout starts after the lookup, which takes longer than that if the first name server is
            // down.
            let addresses = HostAddresses(host, from: .peers, on: loop)
            let resolved = NIOLoopBound(bootstrap.resolver(addresses), eventLoop: loop)
            return addresses.all.flatMap { _ in resolved.value.connect(host: host, port: port) }
        }
    }
}

/// Waits for the TLS handshake of an outbound connection and applies the admission rules to the server's certificate.
private final class TLSHandshakeGate: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer

    let completion: EventLoopPromise<Void>
    private let handler: NIOSSLClientHandler
    private let policy: TLSPolicy
    private let timeoutSeconds: Int64
    private var isCompleted = false
    private var deadline: Scheduled<Void>?

    init(_ handler: NIOSSLClientHandler, _ policy: TLSPolicy, on loop: any EventLoop, timeoutSeconds: Int64) {
        self.handler = handler
        self.policy = policy
        completion = loop.makePromise()
        self.timeoutSeconds = timeoutSeconds
    }

    func handlerAdded(context: ChannelHandlerContext) {
        deadline = context.eventLoop.assumeIsolated().scheduleTask(in: .seconds(timeoutSeconds)) {
            self.fail(TLSError("TLS handshake timed out"), context)
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard case .handshakeCompleted = event as? TLSUserEvent else {
            return context.fireUserInboundEventTriggered(event)
        }
        if case .rejected(let reason) = policy.checkAdmission(handler.peerCertificate, from: nil, isOutbound: true) {
            return fail(TLSError(reason), context)
        }
        if markCompleted() { completion.succeed() }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        fail(TLSErrorText.text(error).map { TLSError($0) } ?? error, context)
    }

    func channelInactive(context: ChannelHandlerContext) {
        fail(TLSError("EOF"), context)
        context.fireChannelInactive()
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        if markCompleted() { completion.fail(TLSError("EOF")) }
    }

    private func fail(_ error: any Error, _ context: ChannelHandlerContext) {
        guard markCompleted() else { return }
        completion.fail(error)
        context.close(promise: nil)
    }

    /// Cancels the timeout. Returns true only on the first call.
    private func markCompleted() -> Bool {
        deadline?.cancel()
        return !exchange(&isCompleted, with: true)
    }
}
