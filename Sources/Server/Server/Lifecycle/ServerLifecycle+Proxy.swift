import ClientAPI
import GRPCTransport
import GoCompat
import HTTPTransport
import Logging
import NIOCore
import Proxy
import TLS

/// Proxy mode: the process forwards requests to a cluster, either from startup or as a fallback when the discovered cluster is
/// full.
extension ServerLifecycle {
    /// Returns the peer URLs to query for the member list: from the cluster file, else from discovery, DNS or
    /// `--initial-cluster`.
    func proxyPeerURLs() throws -> [String] {
        let log = Logger(label: "etcdmain")
        log.notice("proxy: this proxy supports v2 API only!")
        let file = ProxyClusterFile(configuration.dataDirectory)
        if let peers = try file.read() {
            for (flag, source) in [
                (configuration.discovery.token ?? "", "discovery token"), (configuration.discovery.domain, "DNS SRV discovery"),
            ]
            where !flag.isEmpty {
                log.warning(
                    "\(source) ignored since the proxy has already been initialized. Valid cluster file found at \(GoFormat.quoted(file.path))"
                )
            }
            log.info("proxy: using peer urls [\(peers.joined(separator: " "))] from cluster file \(GoFormat.quoted(file.path))")
            return peers
        }
        let peers: [String]
        if configuration.discovery.token != nil {
            let token = try configuration.discoveryToken(using: peerClient)
            peers = try ServerConfiguration.cluster(of: peerClient.wait { try await token.members() }).peerURLs
        } else if !configuration.discovery.domain.isEmpty {
            peers = try configuration.clusterFromSRV(using: peerClient, isMember: false).peerURLs
        } else {
            peers = try configuration.parseInitialCluster().peerURLs
        }
        log.info("proxy: using peer urls [\(peers.joined(separator: " "))]")
        return peers
    }

    /// Starts the proxy and routes all client requests to it.
    ///
    /// - Parameter handlers: The handlers of the ports that are already bound.
    func becomeProxy(_ handlers: NIOLoopBound<PortHandlers>, of peers: [String]) throws {
        let settings = configuration.proxy
        var proxy = ProxyConfiguration()
        proxy.isReadOnly = settings.mode == .readonly
        proxy.failureWait = .milliseconds(Int64(settings.failureWaitMilliseconds))
        proxy.refreshInterval = .milliseconds(Int64(settings.refreshIntervalMilliseconds))
        proxy.dialTimeout = .milliseconds(Int64(settings.dialTimeoutMilliseconds))
        proxy.writeTimeout = .milliseconds(Int64(settings.writeTimeoutMilliseconds))
        proxy.readTimeout = settings.readTimeoutMilliseconds == 0 ? nil : .milliseconds(Int64(settings.readTimeoutMilliseconds))
        proxy.maxConnections = FileDescriptorBudget.maxUpstreamConnections(
            limit: HostEnvironment.live.fileDescriptorLimit(), clients: maxClientConnections)
        let file = ProxyClusterFile(configuration.dataDirectory)
        try file.prepare()
        let cluster = ProxiedCluster(peers, file: file, client: peerClient)
        let policy = BrowserPolicy(origins: configuration.corsOrigins, hosts: configuration.hostWhitelist)
        // A process that may become a proxy has one connection loop.
        let part = try self.loop.submit { handlers.value.clients.parts[0] }.wait()
        let (loop, forwarding) = (part.eventLoop, proxy)
        let http = try HTTPClient(eventLoop: loop, tls: upstreamTLSPolicy())
        try loop.submit {
            let handler = ProxyHandler(
                forwarding, policy: policy, http: http, log: Logger(label: "proxy/httpproxy"), loop: loop,
                writeProcessMetrics: { ProcessMetricsWriter.write(into: &$0) }, fetch: { await cluster.clientURLs() })
            part.value.forwarder = handler
            part.value.grpcServer?.responder = V2OnlyResponder()
            part.value.router.handOver(to: handler)
            handler.start()
        }.wait()
        let presentedTLS = certificates?.clients == nil ? configuration.peerTLS : configuration.clientTLS
        if let file = presentedTLS.certificateFile {
            // As in etcd, members only ever see the proxy's certificate, never the client's.
            Logger(label: "etcdmain").notice(
                "proxy: presenting \(file) to members that require a client certificate; clients that send no password get the permissions of its common name"
            )
        }
        for url in configuration.listenClientURLs {
            Logger(label: "etcdmain").info("v2 proxy started listening on client requests on \(GoFormat.quoted(url.text))")
        }
        notifyReady()
    }

    /// The TLS policy for connections to members: the client certificate if there is one, else the peer certificate. With
    /// `--auto-tls` the members' certificates are self-signed, so they are not verified.
    private func upstreamTLSPolicy() throws(StartupError) -> TLSPolicy {
        guard configuration.clientAutoTLS else { return certificates?.clients ?? certificates?.peers ?? .system }
        var settings = configuration.clientTLS
        settings.trustsAnyServer = true
        do throws(TLSError) {
            return try TLSPolicy(settings)
        } catch {
            throw .fatal(error.description)
        }
    }
}

/// Ends each gRPC call on a proxy with UNIMPLEMENTED, which clients do not retry.
private final class V2OnlyResponder: GRPCResponder {
    func begin(_ call: GRPCCall) {
        call.finish(12, "this proxy supports only the v2 API; connect to a member, or through `etclite gateway`")
    }
}
