import Testing

@testable import Server

@Suite("TLS options")
struct TLSOptionTests {
    private static let pair = ["--cert-file=/c", "--key-file=/k", "--peer-cert-file=/pc", "--peer-key-file=/pk"]
    private static let encrypted = [
        "--listen-client-urls=https://127.0.0.1:1", "--advertise-client-urls=https://127.0.0.1:1",
        "--listen-peer-urls=https://127.0.0.1:2",
        "--initial-advertise-peer-urls=https://127.0.0.1:2", "--initial-cluster=default=https://127.0.0.1:2",
    ]

    @Test(
        "Inconsistent TLS options are rejected at startup",
        arguments: [
            (encrypted + ["--cert-file=/c"], "KeyFile and CertFile must both be present[key: , cert: /c]"),
            (["--peer-key-file=/k"], "KeyFile and CertFile must both be present[key: /k, cert: ]"),
            (["--peer-client-key-file=/k"], "ClientKeyFile and ClientCertFile must both be present[key: /k, cert: ]"),
            (
                ["--tls-max-version=TLS1.2", "--cipher-suites=TLS_AES_128_GCM_SHA256"],
                "--cipher-suites has no usable suite for TLS1.2. Add one, or remove --tls-max-version"
            ),
            (["--cipher-suites=TLS_NULL"], "unexpected TLS cipher suite \"TLS_NULL\""),
            (
                ["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"],
                "min version (TLS1.3) is greater than max version (TLS1.2)"
            ),
            (
                ["--tls-min-version=TLS1.3", "--cipher-suites=TLS_RSA_WITH_AES_128_CBC_SHA"],
                "cipher suites cannot be configured when only TLS1.3 is enabled"
            ),
            (
                ["--peer-cert-allowed-cn=a", "--peer-cert-allowed-hostname=b"],
                "AllowedCN and AllowedHostname are mutually exclusive (cn=\"a\", hostname=\"b\")"
            ),
        ])
    func inconsistentTLSOptionsAreRejected(flags: [String], message: String) {
        let outcome = LaunchResult(flags)
        #expect(outcome.code == 1)
        #expect(outcome.lines.last == LaunchResult.fatal(message))
    }

    @Test func everyCipherSuiteOfGoIsAcceptedAndWeakOnesAreNotOffered() {
        let modern = LaunchResult([
            "--cipher-suites=TLS_AES_256_GCM_SHA384,TLS_RSA_WITH_RC4_128_SHA", "--tls-max-version=",
        ])
        #expect(modern.code == nil && !modern.configuration.clientTLS.offersTLS12)
        #expect(modern.notices.contains { $0.contains("TLS_RSA_WITH_RC4_128_SHA is too weak") })
        let mixed = LaunchResult(["--cipher-suites=TLS_AES_256_GCM_SHA384,TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305"])
        #expect(mixed.code == nil && mixed.configuration.peerTLS.offersTLS12)
    }

    @Test func clientFilesAreNeededOnlyByAnEncryptedPortOrAProxy() {
        let unused = LaunchResult(["--cert-file=/c"])
        #expect(unused.code == nil && !unused.configuration.usesClientTLSFiles)
        for flags in [["--proxy=on"], ["--listen-metrics-urls=https://127.0.0.1:3", "--client-cert-auth"]] {
            let outcome = LaunchResult(Self.pair + flags)
            #expect(outcome.code == nil && outcome.configuration.usesClientTLSFiles, "\(outcome.stderr)")
        }
    }

    @Test("The ca-file flags of etcd 0.4 and 2.x also require certificates")
    func legacyCAFileRequiresCertificates() {
        let tls = LaunchResult(Self.encrypted + Self.pair + ["-ca-file=/ca", "-peer-ca-file=/pca"]).configuration
        #expect(tls.clientTLS.trustedCAFile == "/ca" && tls.clientTLS.requiresCertificate)
        #expect(tls.peerTLS.trustedCAFile == "/pca" && tls.peerTLS.requiresCertificate && tls.peerTLS.checksAddress)
        #expect(!tls.clientTLS.checksAddress)
    }

    @Test("The addresses of etcd 0.4.6 use https when a certificate is set")
    func legacyAddressesUseHTTPSWithCertificate() {
        let configuration = LaunchResult(["-addr=127.0.0.1:4001", "-peer-addr=127.0.0.1:7001"] + Self.pair)
            .configuration
        #expect(configuration.listenClientURLs.map(\.text) == ["https://127.0.0.1:4001"])
        #expect(configuration.advertiseClientURLs.map(\.text) == ["https://127.0.0.1:4001"])
        #expect(configuration.initialAdvertisePeerURLs.map(\.text) == ["https://127.0.0.1:7001"])
    }

    @Test("Given certificates override auto TLS, and ignored options cause warnings")
    func ignoredTLSOptionsCauseWarnings() {
        let outcome = LaunchResult(Self.encrypted + Self.pair + ["--auto-tls", "--peer-auto-tls"])
        #expect(
            !outcome.configuration.clientAutoTLS && !outcome.configuration.peerAutoTLS
                && !outcome.configuration.peerTLS.trustsAnyServer)
        #expect(outcome.notices.contains("W | embed: ignoring client auto TLS since certs given"))
        #expect(outcome.notices.contains("W | embed: ignoring peer auto TLS since certs given"))
        let mixed = [
            "--listen-client-urls=https://127.0.0.1:1,http://localhost:2379",
            "--advertise-client-urls=https://127.0.0.1:1",
        ]
        let clear = LaunchResult(["--client-cert-auth"] + mixed + Self.pair)
        #expect(
            clear.notices.contains(
                "W | embed: The scheme of client url http://localhost:2379 is HTTP while peer key/cert files are presented. Ignored key/cert files."
            ))
        #expect(
            clear.notices.contains { $0.contains("is HTTP while client cert auth (--client-cert-auth) is enabled") })
        let split = LaunchResult(
            ["--client-cert-auth", "--listen-client-http-urls=http://127.0.0.1:9"] + Self.encrypted + Self.pair)
        #expect(split.notices.contains { $0.contains("http://127.0.0.1:9 is HTTP while client cert auth") })
        let restrictions = [
            "--client-crl-file=/r", "--client-cert-allowed-hostname=h", "--peer-crl-file=/r",
            "--peer-cert-allowed-cn=n",
        ]
        let restricted = LaunchResult(
            Self.encrypted + Self.pair + restrictions + ["--trusted-ca-file=/ca", "--peer-client-cert-auth"]
        ).notices
        #expect(
            restricted.contains(
                "W | embed: --peer-client-cert-auth without --peer-trusted-ca-file accepts certificates from every CA that the system trusts"
            ))
    }

    @Test("A plaintext peer port causes a warning unless it is on loopback")
    func plaintextPeerPortCausesWarning() {
        let flags = { (url: String) in
            [
                "--listen-peer-urls=\(url)", "--initial-advertise-peer-urls=http://127.0.0.1:2",
                "--initial-cluster=default=http://127.0.0.1:2",
            ]
        }
        for url in ["http://127.0.0.1:2", "http://localhost:2", "http://[::1]:2"] {
            #expect(!LaunchResult(flags(url)).notices.contains { $0.contains("without TLS") }, "\(url)")
        }
        for url in ["http://0.0.0.0:2", "http://10.0.0.1:2", "http://[::]:2"] {
            #expect(
                LaunchResult(flags(url)).notices.contains { $0.contains("\(url) accepts peers without TLS") }, "\(url)")
        }
    }
}
