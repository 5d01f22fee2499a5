import Background
import Discovery
import Glibc
import HTTPTransport
import Logging
import Platform
import TLS

/// The TLS policies of this process and their reloading: one for the client ports, one for incoming and outgoing peer
/// connections.
final class Certificates: Sendable {
    /// Nil when the client ports are plaintext.
    let clients: TLSPolicy?
    /// Also used to dial peers. Trusts the system's CAs when no peer TLS option is set.
    let peers: TLSPolicy
    private let log = Logger(label: "embed")

    /// The interval at which the files are checked for changes.
    private static let pollSeconds: UInt32 = 1
    private static let warnSecondsAhead = 14 * 86_400
    private static let pollsBetweenWarnings = 86_400

    /// Reads all certificate files. Runs first at startup.
    ///
    /// - Throws: `.fatal` with a message that names the file.
    init(_ configuration: ServerConfiguration) throws(StartupError) {
        do throws(TLSError) {
            var clients = configuration.clientTLS
            var peers = configuration.peerTLS
            if configuration.clientAutoTLS || configuration.peerAutoTLS {
                // A bad file must stop the start before a certificate is written.
                if !clients.isEmpty, configuration.usesClientTLSFiles { _ = try TLSPolicy(clients) }
                if !peers.isEmpty { _ = try TLSPolicy(peers) }
            }
            if configuration.clientAutoTLS {
                (clients.certificateFile, clients.keyFile) = try Self.ensureAutoCertificate(
                    "client", for: configuration.listenClientURLs + configuration.listenMetricsURLs, configuration)
            }
            if configuration.peerAutoTLS {
                (peers.certificateFile, peers.keyFile) = try Self.ensureAutoCertificate(
                    "peer", for: configuration.listenPeerURLs, configuration)
            }
            self.clients =
                clients.isEmpty
                ? nil : try Self.load(clients, isNeeded: configuration.usesClientTLSFiles || configuration.isProxy)
            self.peers = peers.isEmpty ? .system : try TLSPolicy(peers)
        } catch {
            throw .fatal(error.description)
        }
    }

    private static func load(_ settings: TLSSettings, isNeeded: Bool) throws(TLSError) -> TLSPolicy? {
        do {
            return try TLSPolicy(settings)
        } catch {
            if isNeeded { throw error }
            Logger(label: "embed").warning(
                "ignoring the client certificate files, because no client URL uses TLS: \(error)")
            return nil
        }
    }

    /// The security mode of a port that serves `urls`: plaintext, TLS or both.
    func security(of urls: [EndpointURL], _ policy: TLSPolicy?) -> PortSecurity {
        guard urls.contains(where: \.scheme.isEncrypted), let policy else { return .plaintext }
        return urls.allSatisfy(\.scheme.isEncrypted) ? .encrypted(policy) : .both(policy)
    }

    private static func ensureAutoCertificate(
        _ kind: String, for urls: [EndpointURL], _ configuration: ServerConfiguration
    ) throws(TLSError) -> (String?, String?) {
        guard urls.contains(where: \.scheme.isEncrypted) else { return (nil, nil) }
        let hosts = urls.filter(\.scheme.isEncrypted).map {
            $0.scheme.isSocketFile || $0.host.isEmpty ? "localhost" : $0.host
        }
        let paths = try AutoCertificate.ensure(
            in: "\(configuration.dataDirectory)/fixtures/\(kind)", hosts: hosts, years: configuration.autoTLSYears)
        return (paths.certificate, paths.key)
    }

    // MARK: Reloading

    private var policies: [(name: String, policy: TLSPolicy)] {
        (clients.map { [("client", $0)] } ?? []) + (peers.settings.isEmpty ? [] : [("peer", peers)])
    }

    /// Starts polling the files for changes, on a separate thread because reading may block.
    func startPolling() {
        guard !policies.isEmpty else { return }
        warnAboutExpiry()
        WorkerThread(name: "certificates") { [weak self] in
            for polls in 1... {
                sleep(Self.pollSeconds)
                guard let self else { return }
                for (name, policy) in policies { logOutcome(policy.poll(), of: name) }
                if polls % Self.pollsBetweenWarnings == 0 { warnAboutExpiry() }
            }
        }.detach()
    }

    /// Reloads the files now. May block, so it must not run on the event loop.
    func reload() {
        for (name, policy) in policies { logOutcome(policy.reload(), of: name) }
        warnAboutExpiry()
    }

    private func logOutcome(_ outcome: TLSPolicy.ReloadOutcome, of name: String) {
        if let description = outcome.renewed {
            log.notice("new \(name) certificates are used for new connections: \(description)")
        }
        if let reason = outcome.failure {
            log.error("new \(name) certificates cannot be used, the old ones are kept: \(reason)")
        }
    }

    private func warnAboutExpiry() {
        for (_, policy) in policies {
            for warning in policy.validityWarnings(secondsAhead: Self.warnSecondsAhead) { log.error("\(warning)") }
        }
    }

    // MARK: Metrics

    /// For `/metrics`.
    func metrics() -> [(port: String, metrics: TLSPolicy.TLSMetrics)] { policies.map { ($0.name, $0.policy.metrics) } }
}
