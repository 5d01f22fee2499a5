import Glibc
import GoCompat
import NIOCore
import NIOPosix

extension Listener {
    func bindChannel(to address: Address, _ security: PortSecurity) -> EventLoopFuture<any Channel> {
        switch address {
        case .unix(let path):
            return bootstrap(security).bind(unixDomainSocketPath: path, cleanupExistingSocketFile: true)
        case .tcp(let host, let port) where Self.isWildcardAddress(host):
            let listener = NIOLoopBound(self, eventLoop: loop)
            return ServerBootstrap.bindDualStack(port: port, on: loop) { listener.value.tcpBootstrap(security) }
        case .tcp(let host, let port): return tcpBootstrap(security).bind(toHost: host, port: port)
        }
    }

    private func tcpBootstrap(_ security: PortSecurity) -> ServerBootstrap {
        let bootstrap = bootstrap(security).withTCPOptions
        return limits.reusesPort
            ? bootstrap.serverChannelOption(.socketOption(.init(rawValue: SO_REUSEPORT)), value: 1) : bootstrap
    }

    /// Go, and therefore etcd, treats `0.0.0.0`, any form of `::` and an empty host alike.
    private static func isWildcardAddress(_ host: String) -> Bool {
        host.isEmpty || HostAndPort.bytes(ofAddress: host)?.allSatisfy { $0 == 0 } == true
    }

    private func bootstrap(_ security: PortSecurity) -> ServerBootstrap {
        let listener = NIOLoopBound(self, eventLoop: loop)
        let group = group
        return ServerBootstrap(group: loop, childGroup: group?.loops ?? loop)
            .serverChannelOption(.backlog, value: 4096)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .serverChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(AcceptBackoff())
                }
            }
            .childChannelOption(.allowRemoteHalfClosure, value: true)
            // Each read is up to 64 KiB and happens before the connection can apply backpressure. SwiftNIO's default is
            // four.
            .childChannelOption(.maxMessagesPerRead, value: 2)
            // With a low watermark of 1, the channel becomes writable again only when everything is sent.
            .childChannelOption(.writeBufferWaterMark, value: .init(low: 1, high: HTTPServerLimits.writeHighWatermark))
            .childChannelInitializer { channel in
                (group?.current ?? listener.value).accept(channel, security)
            }
    }
}

extension ServerBootstrap {
    /// Binds to all IPv4 and IPv6 addresses, or to IPv4 only if the host has no IPv6.
    ///
    /// - Parameter make: Creates the bootstrap. Called once or twice, on the event loop.
    package static func bindDualStack(
        port: Int, on loop: any EventLoop, _ make: @escaping @Sendable () -> ServerBootstrap
    ) -> EventLoopFuture<any Channel> {
        let ipv6Only = ChannelOptions.Types.SocketOption(level: .ipv6, name: .ipv6_v6only)
        return make().serverChannelOption(ipv6Only, value: 0).bind(toHost: "::", port: port).flatMapError { error in
            let isIPv6Unavailable = [EAFNOSUPPORT, EPROTONOSUPPORT, EADDRNOTAVAIL].contains(
                (error as? IOError)?.errnoCode)
            guard isIPv6Unavailable else { return loop.makeFailedFuture(error) }
            return make().bind(toHost: "0.0.0.0", port: port)
        }
    }

    /// Binds without resolving an IP literal. The system resolver returns no IPv6 results if only the loopback
    /// interface has an IPv6 address, as in most containers.
    package func bind(toHost host: String, port: Int) -> EventLoopFuture<any Channel> {
        if let address = try? SocketAddress(ipAddress: host, port: port) {
            bind(to: address)
        } else {
            bind(host: host, port: port)
        }
    }

    /// TCP keep-alive detects a client that vanished, for example after a power loss, within about 150 seconds. An idle
    /// watch has no writes that would detect it.
    fileprivate var withTCPOptions: ServerBootstrap {
        childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelOption(.socketOption(.so_keepalive), value: 1)
            .childChannelOption(.tcpOption(.init(rawValue: TCP_KEEPIDLE)), value: 30)
            .childChannelOption(.tcpOption(.init(rawValue: TCP_KEEPINTVL)), value: 30)
            .childChannelOption(.tcpOption(.init(rawValue: TCP_KEEPCNT)), value: 4)
    }
}

extension NIOBSDSocket.Option {
    /// Linux's `TCP_NOTSENT_LOWAT`: the limit on unsent bytes in the kernel's send buffer.
    package static let notSentLowWater = NIOBSDSocket.Option(rawValue: 25)
}

/// Pauses accepting for one second when the system runs out of a resource, usually file descriptors. The listening
/// socket stays readable, so retrying at once would spin the event loop.
///
/// Intercepting `read` would not work: NIO issues the next one only after a successful accept, and keeps retrying until
/// then.
private final class AcceptBackoff: ChannelInboundHandler {
    typealias InboundIn = any Channel

    private var isPaused = false

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if !isPaused, error is IOError { pause(context) }
        context.fireErrorCaught(error)
    }

    private func pause(_ context: ChannelHandlerContext) {
        isPaused = true
        setAccepting(false, context.channel)
        context.eventLoop.assumeIsolated().scheduleTask(in: .seconds(1)) { [channel = context.channel] in
            self.isPaused = false
            self.setAccepting(true, channel)
        }
    }

    private func setAccepting(_ isAccepting: Bool, _ channel: any Channel) {
        // This fails only for a closed channel, which has nothing to accept.
        try? channel.syncOptions?.setOption(.autoRead, value: isAccepting)
    }
}
