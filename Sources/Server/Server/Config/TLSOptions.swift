import Discovery
import GoCompat
import TLS

/// Reads and validates the TLS options: unprefixed for clients, prefixed with `peer-` for peers.
enum TLSOptions {
    /// The raw values appear in messages.
    private enum Side: String {
        case client, peer

        var optionPrefix: String { self == .peer ? "peer-" : "" }
    }

    /// Options that restrict who may connect or that turn encryption on. None of them may be dropped with a mere
    /// warning.
    static let securityOptions = Set(
        restrictions("") + restrictions("peer-") + ["tls-min-version", "cipher-suites", "host-whitelist", "cors"]
            + ["", "peer-"].flatMap { prefix in
                ["client-cert-auth", "trusted-ca-file", "ca-file", "cert-file"].map { prefix + $0 }
            })

    /// Options that reject some of the certificates that the authority has signed.
    private static func restrictions(_ prefix: String) -> [String] {
        ["crl-file", "cert-allowed-cn", "cert-allowed-hostname"].map { (prefix.isEmpty ? "client-" : prefix) + $0 }
    }

    static func clients(_ settings: Settings) -> TLSSettings { common(settings, "") }

    static func peers(_ settings: Settings) -> TLSSettings {
        var tls = common(settings, "peer-")
        tls.checksAddress = !settings.boolean("peer-skip-client-san-verification")
        tls.trustsAnyServer = isAutomatic("peer-", settings)
        return tls
    }

    /// Whether the member generates its own certificate: auto TLS is enabled and no certificate is given.
    static func isAutomatic(_ prefix: String, _ settings: Settings) -> Bool {
        settings.boolean(prefix + "auto-tls") && settings.given(prefix + "cert-file") == nil
    }

    private static func common(_ settings: Settings, _ prefix: String) -> TLSSettings {
        var tls = TLSSettings()
        tls.certificateFile = settings.given(prefix + "cert-file")
        tls.keyFile = settings.given(prefix + "key-file")
        tls.clientCertificateFile = settings.given(prefix + "client-cert-file")
        tls.clientKeyFile = settings.given(prefix + "client-key-file")
        // As in etcd 0.4 and 2.x, `ca-file` sets the CA and also requires certificates.
        let old = settings.given(prefix + "ca-file")
        tls.trustedCAFile = settings.given(prefix + "trusted-ca-file") ?? old
        tls.requiresCertificate = settings.boolean(prefix + "client-cert-auth") || old != nil
        let side = prefix.isEmpty ? "client-" : prefix
        tls.revocationFile = settings.given(side + "crl-file")
        tls.allowedCommonNames = Blanks.items(settings.text(side + "cert-allowed-cn"))
        tls.allowedHostnames = Blanks.items(settings.text(side + "cert-allowed-hostname"))
        tls.cipherSuites = Blanks.items(settings.text("cipher-suites")).compactMap { CipherSuite($0) }
        tls.minimumVersion = TLSSettings.Version(rawValue: settings.text("tls-min-version")) ?? .tls12
        tls.maximumVersion = TLSSettings.Version(rawValue: settings.text("tls-max-version")) ?? .tls13
        return tls
    }

    // MARK: Checks

    /// The checks that need no file contents.
    static func verify(_ settings: Settings) throws(StartupError) {
        for name in Blanks.items(settings.text("cipher-suites")) where CipherSuite(name) == nil {
            throw .fatal("unexpected TLS cipher suite \(GoFormat.quoted(name))")
        }
        let minVersion = settings.text("tls-min-version")
        let maxVersion = settings.text("tls-max-version")
        if minVersion == "TLS1.3", maxVersion == "TLS1.2" {
            throw .fatal("min version (\(minVersion)) is greater than max version (\(maxVersion))")
        }
        if minVersion == "TLS1.3", settings.isGiven("cipher-suites") {
            throw .fatal("cipher suites cannot be configured when only TLS1.3 is enabled")
        }
        if maxVersion == "TLS1.2", !clients(settings).offersTLS12 {
            throw .fatal("--cipher-suites has no usable suite for TLS1.2. Add one, or remove --tls-max-version")
        }
        for prefix in usesClientFiles(settings) ? ["", "peer-"] : ["peer-"] {
            for (name, infix) in [("", ""), ("Client", "client-")] {
                let certificate = settings.text(prefix + infix + "cert-file")
                let key = settings.text(prefix + infix + "key-file")
                guard certificate.isEmpty == key.isEmpty else {
                    throw .fatal(
                        "\(name)KeyFile and \(name)CertFile must both be present[key: \(key), cert: \(certificate)]")
                }
            }
        }
        for kind in ["client", "peer"] {
            let name = settings.text(kind + "-cert-allowed-cn")
            let host = settings.text(kind + "-cert-allowed-hostname")
            guard !name.isEmpty, !host.isEmpty else { continue }
            throw .fatal(
                "AllowedCN and AllowedHostname are mutually exclusive (cn=\(GoFormat.quoted(name)), hostname=\(GoFormat.quoted(host)))"
            )
        }
        if !hasServerCertificate("peer-", settings),
            let url = settings.urls("listen-peer-urls").first(where: \.scheme.isEncrypted)
        {
            throw .fatal("cannot listen on TLS for \(url.hostAndPort): KeyFile and CertFile are not presented")
        }
        let forClients = clientURLs(settings)
        if !hasServerCertificate("", settings), let url = forClients.first(where: \.scheme.isEncrypted) {
            throw .fatal(
                "TLS key/cert (--cert-file, --key-file) must be provided for client url \(url.text) with HTTPS scheme")
        }
        try verifyEnforced("", clients(settings), on: forClients, settings)
        // A proxy has no peer port: its peer options only affect how it dials members.
        if ["off", ""].contains(settings.text("proxy")) {
            try verifyEnforced("peer-", peers(settings), on: settings.urls("listen-peer-urls"), settings)
        }
    }

    private static func clientURLs(_ settings: Settings) -> [EndpointURL] {
        ["listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"].flatMap { settings.urls($0) }
    }

    /// Whether a port or the proxy needs the client certificate files. Templates often name them, with `http` URLs,
    /// before they exist.
    static func usesClientFiles(_ settings: Settings) -> Bool {
        clientURLs(settings).contains(where: \.scheme.isEncrypted) || !["off", ""].contains(settings.text("proxy"))
    }

    /// Rejects a certificate check that would never apply to any connection. etcd starts in that case and serves all
    /// clients.
    ///
    /// A plaintext URL next to an encrypted one only gets a warning: that is the usual way to open a port for local
    /// tools.
    private static func verifyEnforced(
        _ prefix: String, _ tls: TLSSettings, on urls: [EndpointURL], _ settings: Settings
    ) throws(StartupError) {
        let givenRestrictions = restrictions(prefix).filter { settings.isGiven($0) }
        if let name = givenRestrictions.first(where: { Blanks.items(settings.text($0)).isEmpty }) {
            throw .fatal("--\(name) is empty. Give it a value, or remove it")
        }
        if let name = givenRestrictions.first, !tls.verifiesClientCertificate {
            throw .fatal(
                "--\(name) has no effect while no certificate is required. Add --\(prefix)client-cert-auth, or remove it"
            )
        }
        guard tls.requiresCertificate || !givenRestrictions.isEmpty, !urls.contains(where: \.scheme.isEncrypted) else {
            return
        }
        let name =
            givenRestrictions.first ?? prefix
            + (settings.boolean(prefix + "client-cert-auth") ? "client-cert-auth" : "ca-file")
        let flag = prefix.isEmpty ? "--listen-client-urls" : "--listen-peer-urls"
        throw .fatal("--\(name) has no effect, because no URL of \(flag) is encrypted. Use https there, or remove it")
    }

    /// Whether there is a certificate for incoming connections.
    private static func hasServerCertificate(_ prefix: String, _ settings: Settings) -> Bool {
        settings.isGiven(prefix + "cert-file") || settings.boolean(prefix + "auto-tls")
    }

    /// Warnings about options without effect and about plaintext ports.
    static func notices(_ settings: Settings) -> [StartupLogEvent] {
        var notices = clients(settings).cipherSuites.filter { $0.kind == .weak }.map {
            StartupLogEvent(.warning, "embed", "--cipher-suites: \($0.name) is too weak and is not offered")
        }
        func warn(_ text: String) { notices.log(.warning, text, label: "embed") }
        for (side, urls) in [
            (Side.client, settings.urls("listen-client-urls") + settings.urls("listen-client-http-urls")),
            (Side.peer, settings.urls("listen-peer-urls")),
        ] {
            let prefix = side.optionPrefix
            let kind = side.rawValue
            if settings.boolean(prefix + "auto-tls"), settings.isGiven(prefix + "cert-file") {
                warn("ignoring \(kind) auto TLS since certs given")
            }
            let tls = side == .client ? clients(settings) : peers(settings)
            if tls.requiresCertificate, tls.trustedCAFile == nil {
                warn(
                    "--\(prefix)client-cert-auth without --\(prefix)trusted-ca-file accepts certificates from every CA that the system trusts"
                )
            }
            for url in urls where !url.scheme.isEncrypted {
                if settings.isGiven(prefix + "cert-file") {
                    warn(
                        "The scheme of \(kind) url \(url.text) is HTTP while peer key/cert files are presented. Ignored \(prefix.isEmpty ? "" : "peer ")key/cert files."
                    )
                }
                if settings.boolean(prefix + "client-cert-auth") {
                    warn(
                        "The scheme of \(kind) url \(url.text) is HTTP while client cert auth (--\(prefix)client-cert-auth) is enabled. "
                            + "Ignored client cert auth for this url.")
                }
                guard side == .peer, !url.scheme.isSocketFile, !url.isLoopback else { continue }
                warn(
                    "\(url.text) accepts peers without TLS: any host that reaches it can read all data and act as a member. Use https and "
                        + "--peer-client-cert-auth, or an isolated network.")
            }
        }
        return notices
    }
}

extension EndpointURL {
    /// Whether the host is a loopback address.
    fileprivate var isLoopback: Bool { host == "localhost" || host == "::1" || host.hasPrefix("127.") }
}
