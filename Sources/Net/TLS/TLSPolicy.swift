import Background
import NIOCore
import NIOSSL
import Synchronization

/// The TLS configuration and admission rules for one kind of connection (client or peer), inbound and outbound.
///
/// New connections use the most recently loaded files; established connections are not affected by a reload.
/// Thread-safe. `reload` and `poll` do blocking file I/O and must not run on an event loop.
package final class TLSPolicy: Sendable {
    /// The result of `reload` or `poll`.
    package struct ReloadOutcome: Equatable, Sendable {
        /// Describes the files that new connections use from now on; nil if nothing was reloaded.
        package var renewed: String?
        /// Describes the new files that are invalid, whose previous versions stay in use. Reported once per version of
        /// the files.
        package var failure: String?

        package static let unchanged = ReloadOutcome()
    }

    private struct State {
        var contexts: TLSContexts
        /// Created on first use, for each list of ALPN protocols.
        var clients: [[String]: NIOSSLContext] = [:]
        var renewals = 0
        var failures = 0
    }

    package let settings: TLSSettings
    /// Locked during file I/O, so connections never take this lock. Nil if the policy has no files.
    private let files: Mutex<CertificateFiles?>
    private let state: Mutex<State>
    /// One for each policy, so that a flood of handshakes on the client port does not delay the peer port.
    private let verifications = BackgroundPool(name: "tls-verify", maxThreads: 1)
    private let largeHandshakes = FairSemaphore(limit: 64, reserve: 16)

    /// Loads and validates the files.
    ///
    /// - Throws: A one-sentence error that names the file.
    package init(_ settings: TLSSettings) throws(TLSError) {
        self.settings = settings
        let files = try CertificateFiles(settings)
        state = Mutex(State(contexts: try TLSContexts(settings, files)))
        self.files = Mutex(files)
    }

    /// Uses the system's trust store and presents no certificate.
    package static let system = TLSPolicy()

    /// The policy of a program that only dials: `system`, unless there are settings.
    package static func forClient(_ settings: TLSSettings) throws(TLSError) -> TLSPolicy {
        guard (settings.certificateFile == nil) == (settings.keyFile == nil) else {
            throw TLSError(
                "KeyFile and CertFile must both be present[key: \(settings.keyFile ?? ""), cert: \(settings.certificateFile ?? "")]"
            )
        }
        return settings == TLSSettings() ? .system : try TLSPolicy(settings)
    }

    private init() {
        settings = TLSSettings()
        files = Mutex(nil)
        state = Mutex(State(contexts: .system))
    }

    // MARK: Connections

    /// Whether a server certificate is configured.
    package var canListen: Bool { state.withLock { $0.contexts.server != nil } }

    /// Adds the handlers that encrypt an inbound connection.
    ///
    /// - Parameter offersHTTP2: Whether the port serves HTTP/2.
    /// - Throws: If no certificate is configured.
    package func addServerHandlers(
        to pipeline: ChannelPipeline.SynchronousOperations, before next: any ChannelHandler, offersHTTP2: Bool
    ) throws -> NIOSSLServerHandler {
        let contexts = state.withLock { $0.contexts }
        guard let context = offersHTTP2 ? contexts.http2Server : contexts.server else {
            throw TLSError("no server certificate is configured")
        }
        let verification = HandshakeVerification(
            contexts.verifier, for: .client, on: verifications, permits: largeHandshakes,
            nameRejection: nameRejection(of:))
        let handler = NIOSSLServerHandler(context: context, customVerificationCallback: verification.verify)
        try pipeline.addHandlers([handler, verification], position: .before(next))
        return handler
    }

    /// Appends the handlers that encrypt an outbound connection. The server's certificate must be valid for `host`
    /// unless `trustsAnyServer` is set.
    ///
    /// - Parameters:
    ///   - host: A name or an IP address; nil for a Unix domain socket, which is verified as `localhost`.
    ///   - protocols: Offered in ALPN.
    @discardableResult
    package func addClientHandlers(
        to pipeline: ChannelPipeline.SynchronousOperations, host: String?, protocols: [String] = []
    )
        throws
        -> NIOSSLClientHandler
    {
        // The zone of an IPv6 address is not part of a certificate's names.
        let host = String((host ?? "localhost").prefix { $0 != "%" })
        let (context, verifier) = try state.withLock { state in
            var configuration = state.contexts.clientConfiguration
            configuration.applicationProtocols = protocols
            let context = try state.clients[protocols] ?? NIOSSLContext(configuration: configuration)
            state.clients[protocols] = context
            return (context, state.contexts.verifier)
        }
        // An IP address is not sent as SNI.
        let name = IPAddress.bytes(host) == nil ? host : nil
        guard !settings.trustsAnyServer else {
            let handler = try NIOSSLClientHandler(context: context, serverHostname: name)
            try pipeline.addHandler(handler)
            return handler
        }
        let verification = HandshakeVerification(
            verifier, for: .server(host: host), on: verifications, permits: largeHandshakes,
            nameRejection: nameRejection(of:))
        let handler = try NIOSSLClientHandler(
            context: context, serverHostname: name, customVerificationCallback: verification.verify)
        try pipeline.addHandlers([handler, verification])
        return handler
    }

    // MARK: Admission

    /// The decision about the other side of a connection after the TLS handshake.
    package enum Admission: Sendable {
        case admitted(CertificateInfo?)
        case rejected(String)
        /// The decision needs DNS: one of the names must belong to the address.
        case needsDNSLookup(CertificateInfo)
    }

    /// Applies the admission rules after a successful handshake, which has already verified the certificate chain.
    ///
    /// - Parameters:
    ///   - certificate: The other side's certificate, if it presented one.
    ///   - address: The remote IP address without a port; nil for a Unix domain socket.
    ///   - isOutbound: Whether this side opened the connection.
    package func checkAdmission(_ certificate: NIOSSLCertificate?, from address: String?, isOutbound: Bool = false)
        -> Admission
    {
        // The handshake succeeded without a certificate, so none is required.
        guard let certificate else { return .admitted(nil) }
        if isOutbound, settings.trustsAnyServer { return .admitted(nil) }
        let info: CertificateInfo
        do {
            info = try CertificateInfo(certificate, in: nil)
        } catch {
            return .rejected("tls: \(error)")
        }
        if let reason = state.withLock({ $0.contexts.revocations?.rejectionMessage(of: info, ofAnyIssuer: true) }) {
            return .rejected(reason)
        }
        // A resumed session skips verification, and its certificate may have expired since the first handshake.
        if !isOutbound, let problem = info.validityError(at: CertificateTime.now()) {
            return .rejected("tls: \(problem)")
        }
        if let reason = nameRejection(in: info) { return .rejected(reason) }
        guard settings.checksAddress, !isOutbound, let address, !(info.addresses.isEmpty && info.dnsNames.isEmpty)
        else {
            return .admitted(info)
        }
        guard let bytes = IPAddress.bytes(address) else { return .rejected(TLSPolicy.mismatchMessage(address, info)) }
        if info.addresses.contains(bytes) { return .admitted(info) }
        return info.dnsNames.isEmpty ? .rejected(TLSPolicy.mismatchMessage(address, info)) : .needsDNSLookup(info)
    }

    /// Checks the allowed names during the handshake already, so that the other side gets an alert, as from etcd.
    private func nameRejection(of certificate: NIOSSLCertificate) -> String? {
        if settings.allowedCommonNames.isEmpty, settings.allowedHostnames.isEmpty { return nil }
        return (try? CertificateInfo(certificate, in: nil)).flatMap(nameRejection(in:))
    }

    private func nameRejection(in info: CertificateInfo) -> String? {
        // Bytes are compared, because equal strings can differ: the Kelvin sign equals "K".
        let isAllowed = settings.allowedCommonNames.contains { $0.utf8.elementsEqual(info.commonName.utf8) }
        if !settings.allowedCommonNames.isEmpty, !isAllowed {
            let names = settings.allowedCommonNames.joined(separator: " or ")
            return
                "tls: client certificate authentication failed: \(info.subject) does not have the common name \(names)"
        }
        if !settings.allowedHostnames.isEmpty, !settings.allowedHostnames.contains(where: info.matchesHost) {
            let names = settings.allowedHostnames.joined(separator: " or ")
            return "tls: client certificate authentication failed: \(info.subject) is not valid for \(names)"
        }
        return nil
    }

    /// The rejection reason when the DNS lookups did not finish in time.
    package static let dnsTimeoutMessage = "tls: DNS lookup of the certificate's names timed out"

    package static func mismatchMessage(_ address: String, _ info: CertificateInfo) -> String {
        let names = info.dnsNames.map { "\"\($0)\"" }.joined(separator: " ")
        return info.dnsNames.isEmpty
            ? "tls: certificate \(info.subject) is not valid for \(address)"
            : "tls: \"\(address)\" does not match any of DNSNames [\(names)]"
    }

    // MARK: Reloading

    /// Reloads all files, whether or not they have changed.
    package func reload() -> ReloadOutcome { reloadFiles(force: true) }

    /// Reloads the files that have changed. A half-written key pair is not reported as an error until the next call.
    package func poll() -> ReloadOutcome { reloadFiles(force: false) }

    private func reloadFiles(force: Bool) -> ReloadOutcome {
        files.withLock { files in
            guard var outcome = files?.reload(force: force), outcome != .unchanged else { return .unchanged }
            do throws(TLSError) {
                if outcome.renewed != nil, let files {
                    let contexts = try TLSContexts(settings, files)
                    state.withLock {
                        $0.renewals = $0.renewals + 1
                        $0.contexts = contexts
                        $0.clients = [:]
                    }
                }
            } catch {
                outcome = ReloadOutcome(failure: error.description)
            }
            if outcome.failure != nil { state.withLock { $0.failures += 1 } }
            return outcome
        }
    }

    // MARK: Metrics and warnings

    /// Values for `/metrics`.
    package struct TLSMetrics: Sendable, Equatable {
        /// The earliest expiry of the local certificates, as Unix time in seconds; nil without a certificate.
        package var certificateExpires: Int?
        /// The earliest expiry among the CA certificates; nil with the system's trust store.
        package var caExpires: Int?
        package var renewals: Int
        /// Reloads that failed because of invalid files.
        package var failures: Int
    }

    package var metrics: TLSMetrics {
        state.withLock {
            TLSMetrics(
                certificateExpires: [$0.contexts.leaf, $0.contexts.clientLeaf].compactMap { $0?.notAfter }.min(),
                caExpires: $0.contexts.trustRoots.nextToExpire?.notAfter,
                renewals: $0.renewals,
                failures: $0.failures)
        }
    }

    /// Returns a warning with file, subject and date for each certificate in use that is not valid now or expires
    /// within `secondsAhead`, and for each certificate of the CA file that is not trusted.
    package func validityWarnings(at now: Int = CertificateTime.now(), secondsAhead: Int = 0) -> [String] {
        let contexts = state.withLock { $0.contexts }
        let certificates = [
            (contexts.leaf, settings.certificateFile), (contexts.clientLeaf, settings.clientCertificateFile),
            (contexts.trustRoots.nextToExpire, settings.trustedCAFile),
        ]
        let skipped = contexts.trustRoots.skipped.map { "a CA certificate is not trusted: \($0)" }
        return skipped
            + certificates.compactMap { info, file in
                guard let info, let file else { return nil }
                if let problem = info.validityError(at: now) { return "\(file): \(problem)" }
                guard info.validityError(at: now + secondsAhead) != nil else { return nil }
                return
                    "\(file): certificate \(info.subject) expires soon: it is valid until \(CertificateTime.format(info.notAfter))"
            }
    }
}
