import ClientAPI
import Discovery
import GRPCTransport
import GoCompat
import HTTPTransport
import Logging
import NIOCore
import Proxy
import TLS

/// The start of a process that forwards v2 requests to a cluster, instead of being a member. Runs on the main thread.
struct ProxyStartup {
    private let context: ServerContext
    private let ports: ServerPorts

    private var configuration: ServerConfiguration { context.configuration }

    init(_ context: ServerContext, _ ports: ServerPorts) {
        self.context = context
        self.ports = ports
    }

    func run() throws { try becomeProxy(of: proxyPeerURLs()) }

    /// - Parameter peerURLs: Those of the cluster that discovery has found to be full.
    func run(insteadOfJoining peerURLs: [String]) throws {
        try ports.peers.close()
        try becomeProxy(of: peerURLs)
    }

    /// Returns the peer URLs to query for the member list: from the cluster file, else from discovery, DNS or
    /// `--initial-cluster`.
    private func proxyPeerURLs() throws -> [String] {
        let log = Logger(label: "etcdmain")
        log.notice("proxy: this proxy supports v2 API only!")
        let file = ProxyClusterFile(configuration.dataDirectory)
        if let peers = try file.read() {
            for (flag, source) in [
                (configuration.discovery.token ?? "", "discovery token"),
                (configuration.discovery.domain, "DNS SRV discovery"),
            ]
            where !flag.isEmpty {
                log.warning(
                    "\(source) ignored since the proxy has already been initialized. Valid cluster file found at \(GoFormat.quoted(file.path))"
                )
            }
            log.info(
                "proxy: using peer urls [\(peers.joined(separator: " "))] from cluster file \(GoFormat.quoted(file.path))"
            )
            return peers
        }
        let peers: [String]
        if configuration.discovery.token != nil {
            let token = try configuration.discoveryToken(using: context.peerClient)
            peers = try ServerConfiguration.cluster(of: context.peerClient.wait { try await token.members() }).peerURLs
        } else if !configuration.discovery.domain.isEmpty {
            peers = try configuration.clusterFromSRV(using: context.peerClient, isMember: false).peerURLs
        } else {
            peers = try configuration.parseInitialCluster().peerURLs
        }
        log.info("proxy: using peer urls [\(peers.joined(separator: " "))]")
        return peers
    }

    /// Starts the proxy and routes all client requests to it.
    private func becomeProxy(of peers: [String]) throws {
        var proxy = configuration.proxy
        proxy.maxConnections = FileDescriptorBudget.maxUpstreamConnections(
            limit: HostEnvironment.live.fileDescriptorLimit(), clients: ports.maxClientConnections)
        let file = ProxyClusterFile(configuration.dataDirectory)
        try file.prepare()
        let cluster = ProxiedCluster(peers, file: file, client: context.peerClient)
        let policy = BrowserPolicy(origins: context.api.corsOrigins, hosts: context.api.hostWhitelist)
        // A process that may become a proxy has one connection loop.
        let part = ports.clients.parts[0]
        let loop = part.eventLoop
        let http = try HTTPClient(eventLoop: loop, tls: upstreamTLSPolicy())
        try loop.submit { [proxy] in
            let handler = ProxyHandler(
                proxy, policy: policy, http: http, log: Logger(label: "proxy/httpproxy"), loop: loop,
                writeProcessMetrics: { ProcessMetrics().write(into: &$0) }, fetch: { await cluster.clientURLs() })
            part.value.forwarder = handler
            part.value.grpcServer?.responder = V2OnlyResponder()
            part.value.router.handOver(to: handler)
            handler.start()
        }.wait()
        let presentedTLS = context.certificates?.clients == nil ? configuration.peerTLS : configuration.clientTLS
        if let file = presentedTLS.certificateFile {
            // As in etcd, members only ever see the proxy's certificate, never the client's.
            Logger(label: "etcdmain").notice(
                "proxy: presenting \(file) to members that require a client certificate; clients that send no password get the permissions of its common name"
            )
        }
        for url in configuration.listenClientURLs {
            Logger(label: "etcdmain").info(
                "v2 proxy started listening on client requests on \(GoFormat.quoted(url.text))")
        }
        context.notifyReady()
    }

    /// The TLS policy for connections to members: the client certificate if there is one, else the peer certificate.
    /// With `--auto-tls` the members' certificates are self-signed, so they are not verified.
    private func upstreamTLSPolicy() throws(TLSError) -> TLSPolicy {
        guard configuration.clientAutoTLS else {
            return context.certificates?.clients ?? context.certificates?.peers ?? .system
        }
        var settings = configuration.clientTLS
        settings.trustsAnyServer = true
        return try TLSPolicy(settings)
    }
}

/// Ends each gRPC call on a proxy with UNIMPLEMENTED, which clients do not retry.
private final class V2OnlyResponder: GRPCResponder {
    func begin(_ call: GRPCCall) {
        let advice = "this proxy supports only the v2 API; connect to a member, or through `etclite gateway`"
        call.finish(GRPCStatus(.unimplemented, advice))
    }
}
