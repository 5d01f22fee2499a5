import Foundation
import NIOCore
import NIOPosix
import TLS
import TestCertificates

/// A temporary directory with a CA and a server and a client key pair, removed on deinit.
final class TestCertificateFiles: Sendable {
    let path: String
    let authority: TestAuthority

    init() throws {
        path = NSTemporaryDirectory() + "etclite-tls-" + UUID().uuidString
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
        authority = try TestAuthority()
        try authority.certificate.write(toFile: path + "/ca.pem", atomically: true, encoding: .utf8)
        try authority.issue("server", hosts: ["localhost", "127.0.0.1"]).write(to: path, as: "server")
        try authority.issue("client").write(to: path, as: "client")
    }

    deinit { try? FileManager.default.removeItem(atPath: path) }

    /// - Parameter name: The key pair to present; nil for none.
    func policy(_ name: String?, trustsTestCA: Bool = true, requiresCertificate: Bool = false) throws -> TLSPolicy {
        var settings = TLSSettings()
        if let name {
            settings.certificateFile = "\(path)/\(name).pem"
            settings.keyFile = "\(path)/\(name)-key.pem"
        }
        if trustsTestCA { settings.trustedCAFile = path + "/ca.pem" }
        settings.requiresCertificate = requiresCertificate
        return try TLSPolicy(settings)
    }
}

/// A plaintext port in front of a TLS port, so that tests that count bytes or half-close can use plain sockets. It
/// propagates backpressure in both directions. Confined to its event loop.
final class TLSTunnel: Sendable {
    let port: Int
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)

    init(to port: Int, _ policy: TLSPolicy) throws {
        let loop = group.next()
        let channel = try ServerBootstrap(group: loop, childGroup: loop)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelOption(.allowRemoteHalfClosure, value: true)
            .childChannelOption(.autoRead, value: false)
            .childChannelInitializer { downstream in
                ClientBootstrap(group: downstream.eventLoop).channelOption(.allowRemoteHalfClosure, value: true)
                    .channelOption(.autoRead, value: false)
                    .channelInitializer { upstream in
                        upstream.eventLoop.makeCompletedFuture {
                            _ = try policy.addClientHandlers(to: upstream.pipeline.syncOperations, host: "127.0.0.1")
                        }
                    }
                    .connect(host: "127.0.0.1", port: port).flatMapThrowing { upstream in
                        let downstreamEnd = TunnelEnd()
                        let upstreamEnd = TunnelEnd()
                        downstreamEnd.other = upstreamEnd
                        upstreamEnd.other = downstreamEnd
                        try downstream.pipeline.syncOperations.addHandler(downstreamEnd)
                        try upstream.pipeline.syncOperations.addHandler(upstreamEnd)
                        // Start reading, so that the TLS handshake can proceed.
                        upstream.read()
                    }
            }
            .bind(host: "127.0.0.1", port: 0).wait()
        self.port = channel.localAddress?.port ?? 0
    }

    deinit { group.shutdownGracefully { _ in } }
}

final class TunnelEnd: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    var other: TunnelEnd?
    private var context: ChannelHandlerContext?

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func channelActive(context: ChannelHandlerContext) {
        context.read()
        context.fireChannelActive()
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        other = nil
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let bytes = unwrapInboundIn(data)
        guard let target = other?.context else { return context.close(promise: nil) }
        let bound = NIOLoopBound(context, eventLoop: context.eventLoop)
        target.writeAndFlush(wrapOutboundOut(bytes)).whenComplete { _ in bound.value.read() }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .some(.inputClosed) = event as? ChannelEvent { other?.context?.close(mode: .output, promise: nil) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    func channelInactive(context: ChannelHandlerContext) {
        let other = other
        self.other = nil
        other?.other = nil
        other?.context?.close(promise: nil)
    }
}
