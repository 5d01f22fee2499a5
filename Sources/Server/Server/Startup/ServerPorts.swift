import ClientAPI
import Discovery
import GRPCTransport
import HTTPTransport
import Logging
import NIOCore
import StorageFiles
import TLS

/// The ports of a server, and the division of its file descriptors among them.
struct ServerPorts: Sendable {
    let clients: ClientLoops
    let peers: PeerPort
    /// The maximum number of concurrent client connections.
    let maxClientConnections: Int
    private let context: ServerContext
    private let embed = Logger(label: "embed")

    private var configuration: ServerConfiguration { context.configuration }

    /// Binds all ports. Requests wait there until the start has got far enough.
    ///
    /// - Parameter mayBecomeProxy: A proxy forwards on one loop, and it is too late to drop the others when discovery
    ///   falls back to one.
    init(_ context: ServerContext, mayBecomeProxy: Bool) throws {
        let configuration = context.configuration
        let loopCount =
            mayBecomeProxy
            ? 1 : configuration.ioThreads ?? UsableCores(read: HostEnvironment.live.readText).defaultIOThreads
        var limit = HostEnvironment.live.fileDescriptorLimit()
        self.context = context
        clients = try ClientLoops(
            count: loopCount, replicaLoop: context.loop, api: context.api, memory: configuration.memory)
        peers = try context.loop.submit {
            PeerPort(loop: context.loop, timeoutMilliseconds: configuration.requestTimeoutMilliseconds)
        }.wait()
        limit -= min(limit, UInt64(loopCount * ClientLoops.descriptorsPerLoop))
        let descriptors =
            configuration.isProxy ? FileDescriptorBudget.forProxy(limit: limit) : FileDescriptorBudget(limit: limit)
        maxClientConnections = min(configuration.httpLimits.maxConnections, descriptors.clients)
        if loopCount > 1 { embed.info("serving client connections on \(loopCount) threads (--io-threads)") }
        if !configuration.isProxy, !configuration.listenPeerURLs.isEmpty { try bindPeerPort(descriptors) }
        try bindClientPorts(descriptors)
    }

    private func bindPeerPort(_ descriptors: FileDescriptorBudget) throws {
        var limits = limits(maxConnections: descriptors.peers)
        limits.handshakeTimeoutSeconds = max(
            limits.handshakeTimeoutSeconds, configuration.peerLimits.handshakeTimeoutSeconds)
        let listener = try context.loop.submit { [limits] in
            let budget = MemoryBudget(maxBytes: configuration.memory.peerBytes)
            return NIOLoopBound(peers.makeListener(limits: limits, budget: budget), eventLoop: context.loop)
        }.wait()
        try bind(listener, to: configuration.listenPeerURLs, context.certificates?.peers, isPeerPort: true)
    }

    private func bindClientPorts(_ descriptors: FileDescriptorBudget) throws {
        let log = embed
        let maxClientConnections = maxClientConnections
        if maxClientConnections < configuration.httpLimits.maxConnections {
            embed.notice(
                "client connections are limited to \(maxClientConnections) by the file descriptor limit; the rest is reserved for peers and files"
            )
        }
        // A proxy serves only HTTP anyway.
        let httpURLs = configuration.isProxy ? [] : configuration.httpOnlyURLs
        let httpConnections = httpURLs.isEmpty ? 0 : max(1, maxClientConnections / 2)
        try bind(
            to: configuration.listenClientURLs.dropLast(httpURLs.count),
            limits(maxConnections: max(1, maxClientConnections - httpConnections), servesV3: true)
        ) { router in
            httpURLs.isEmpty ? router as any HTTPResponder : PortHandler.grpcOnly(router)
        } configure: { [calls = configuration.grpcLimits] listener, part in
            part.router.listener = listener
            let server = GRPCServer(
                responder: part.router.grpc, limits: calls, loop: part.loop, isServing: false, budget: part.budget)
            listener.secondaryProtocol = server.secondaryProtocol
            part.router.grpc.server = server
            part.grpcServer = server
            listener.onConnectionLimitReached = {
                log.warning(
                    """
                    reached the limit of \(maxClientConnections) client connections; a new one replaces an idle one without \
                    an identity, or is rejected; raise --max-connections and the file descriptor limit
                    """)
            }
        }
        try bind(to: httpURLs, limits(maxConnections: httpConnections, servesV3: true), responder: { $0 })
        var metricsLimits = limits(maxConnections: descriptors.metrics)
        metricsLimits.isMetricsPort = true
        // A head is decoded in one piece on a loop of the client port, and this port may need no certificate.
        metricsLimits.maxHeadBytes = min(metricsLimits.maxHeadBytes, 16 << 10)
        try bind(
            to: configuration.listenMetricsURLs, metricsLimits,
            budget: MemoryBudget(maxBytes: configuration.memory.metricsBytes),
            responder: { PortHandler($0.respondOnMetricsPort) })
    }

    private func limits(maxConnections: Int, servesV3: Bool = false) -> HTTPServerLimits {
        var limits = configuration.httpLimits
        limits.maxConnections = maxConnections
        let v3 = context.api.v3
        if servesV3 { limits.largerBodies = (Array("/v3".utf8), v3.maxJSONBytes) }
        return limits
    }

    /// Serves `urls` with a listener on each of the loops.
    ///
    /// - Parameters:
    ///   - budget: Nil for the client memory.
    ///   - configure: Called before the listener accepts connections. Runs on its loop, as does `responder`.
    private func bind(
        to urls: [EndpointURL], _ limits: HTTPServerLimits, budget: MemoryBudget? = nil,
        responder: @escaping @Sendable (ClientRouter) -> any HTTPResponder,
        configure: @escaping @Sendable (Listener, ClientLoops.Part) -> Void = { _, _ in }
    ) throws {
        guard !urls.isEmpty else { return }
        let group = ListenerGroup(loops: clients.group)
        let listeners = try clients.parts.map { bound in
            try bound.eventLoop.submit {
                let part = bound.value
                let listener = Listener(
                    responder: responder(part.router), limits: limits, loop: part.loop, budget: budget ?? part.budget)
                listener.join(group)
                listener.logRejectedHandshakes(endpoint: "client")
                configure(listener, part)
                part.listeners.append(listener)
                return NIOLoopBound(listener, eventLoop: part.loop)
            }.wait()
        }
        try bind(listeners[0], to: urls, context.certificates?.clients, isPeerPort: false)
    }

    private func bind(
        _ listener: NIOLoopBound<Listener>, to urls: [EndpointURL], _ policy: TLSPolicy?, isPeerPort: Bool
    ) throws {
        for (url, urls) in groupByAddress(urls) {
            do {
                let security = context.certificates?.security(of: urls, policy) ?? .plaintext
                _ = try listener.eventLoop.flatSubmit { listener.value.bind(url.address, security) }.wait()
            } catch {
                let reason = (error as? IOError).map { FileOperations.errorText($0.errnoCode) } ?? "\(error)"
                let message = "listen \(url.scheme.isSocketFile ? "unix" : "tcp") \(url.hostAndPort): bind: \(reason)"
                throw StartupError.fatal(
                    NextStep.findListener(port: url.port, socket: url.socketPath).appended(to: message))
            }
            if isPeerPort { context.lifecycleLog.servingPeers(on: url) }
        }
    }

    /// Groups URLs by address. An address may be listed with both schemes, but is bound only once.
    private func groupByAddress(_ urls: [EndpointURL]) -> [(EndpointURL, [EndpointURL])] {
        var addresses: [(EndpointURL, [EndpointURL])] = []
        for url in urls {
            if url.port != 0 || url.scheme.isSocketFile,
                let index = addresses.firstIndex(where: { $0.0.address == url.address })
            {
                addresses[index].1.append(url)
            } else {
                addresses.append((url, [url]))
            }
        }
        return addresses
    }
}
