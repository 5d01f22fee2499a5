import Testing

@testable import Server

@Suite("A requested security setting is enforced, or startup fails")
struct ProtectionTests {
    private static let encrypted = """
        listen-client-urls: https://127.0.0.1:1
        advertise-client-urls: https://127.0.0.1:1
        listen-peer-urls: https://127.0.0.1:2
        cert-file: /c
        key-file: /k
        peer-cert-file: /c
        peer-key-file: /k

        """

    private func start(_ file: String, _ flags: [String] = [], environment: [String: String] = [:]) -> LaunchResult {
        LaunchResult(
            ["--config-file=c"] + flags, environment: environment, hostEnvironment: .memory(files: ["c": file]))
    }

    @Test func allowedNamesOfSecurityBlocksReachBothPorts() {
        let names = start(
            Self.encrypted + """
                client-transport-security: {Client-Cert-Auth: true, allowed-cn: [a, b], allowed-hostname: null, client-cert-file: ""}
                peer-transport-security: {client-cert-auth: true, allowed-cn: c}
                """
        ).configuration
        #expect(names.clientTLS.allowedCommonNames == ["a", "b"] && names.peerTLS.allowedCommonNames == ["c"])
        let hosts = start(
            Self.encrypted + """
                client-transport-security: {client-cert-auth: true, allowed-hostname: [a]}
                peer-transport-security: {client-cert-auth: true, allowed-hostname: [b, c]}
                """
        ).configuration
        #expect(hosts.clientTLS.allowedHostnames == ["a"] && hosts.peerTLS.allowedHostnames == ["b", "c"])
    }

    @Test func flagNameInASecurityBlockTakesEffect() {
        let outcome = start(Self.encrypted + "peer-transport-security: {peer-client-cert-auth: true}")
        #expect(outcome.code == nil && outcome.configuration.peerTLS.requiresCertificate)
    }

    @Test(arguments: ["''", "null", "false"])
    func unknownSecurityKeyThatAsksForNothingCausesAWarning(value: String) {
        let outcome = start(Self.encrypted + "client-transport-security: {crl-file: \(value)}")
        #expect(outcome.code == nil && outcome.notices.contains { $0.contains("client-transport-security.crl-file") })
    }

    @Test func separateClientCertificatesOfSecurityBlocksReachBothPorts() {
        let configuration = start(
            Self.encrypted + """
                client-transport-security: {client-cert-file: /a, client-key-file: /b, skip-client-san-verification: false}
                peer-transport-security: {client-cert-file: /c, client-key-file: /d, skip-client-san-verification: true}
                """
        ).configuration
        let files = [configuration.clientTLS, configuration.peerTLS].flatMap {
            [$0.clientCertificateFile, $0.clientKeyFile]
        }
        #expect(files == ["/a", "/b", "/c", "/d"] && !configuration.peerTLS.checksAddress)
    }

    @Test(arguments: [
        ("client-transport-security: {crl-file: /r}", "unknown key \"client-transport-security.crl-file\""),
        ("peer-transport-security: {client-cert-file: /c}", "ClientKeyFile and ClientCertFile must both be present"),
        ("client-transport-securty: {client-cert-auth: true}", "unknown key"),
        ("allowed-cn: [a]", "unknown key"),
        ("trusted_ca_file: /ca", "unknown key"),
        ("<<: {client-cert-authh: true}", "unknown key"),
        (
            "client-transport-security: {client-cert-auth: true}\nclient-transport-security: {auto-tls: false}",
            "key is repeated"
        ),
        ("peer-transport-security: {client-cert-auth: true, client-cert-auth: false}", "key is repeated"),
        ("---\nclient-transport-security: {client-cert-auth: true}", "not in the first document"),
        ("client-cert-auth: true\nclient-transport-security: {client-cert-auth: false}", "sets client-cert-auth twice"),
        ("peer-transport-security: {client-cert-auth: true, allowed-cn: ['a,b']}", "have no comma"),
        ("peer-transport-security: {client-cert-auth: true, allowed-cn: ['']}", "not empty"),
        ("peer-transport-security: {client-cert-auth: true, allowed-cn: ' '}", "is empty. Give it a value"),
        ("peer-transport-security: {allowed-cn: [a]}", "no certificate is required"),
        ("client-transport-security: {allowed-hostname: [a]}", "no certificate is required"),
        ("client-crl-file: /r", "no certificate is required"),
        ("peer-crl-file: /r", "no certificate is required"),
    ])
    func ineffectiveSecuritySettingAbortsStartup(lines: String, message: String) {
        #expect(start(Self.encrypted).code == nil)
        let outcome = start(Self.encrypted + lines)
        #expect(outcome.code == 1 && outcome.stderr.contains(message), "\(outcome.stderr)")
    }

    @Test(arguments: ["--client-cert-auth", "--peer-client-cert-auth", "--ca-file=/ca"])
    func requiredCertificatesWithoutTLSPortAbortStartup(flag: String) {
        let outcome = LaunchResult([flag])
        #expect(outcome.code == 1 && outcome.stderr.contains("is encrypted. Use https there"), "\(outcome.stderr)")
    }

    @Test func featureGatesTurnOnTheCorruptionCheckAndLeaseCheckpoints() {
        let on = LaunchResult(["--feature-gates=InitialCorruptCheck=true, LeaseCheckpoint=1"])
        #expect(on.configuration.replica.checksStateAtStart && on.configuration.replica.checkpointsLeases)
        #expect(!on.notices.contains { $0.contains("has no effect") })
        let off = LaunchResult(["--feature-gates=LeaseCheckpoint=false"]).configuration
        #expect(!off.replica.checksStateAtStart && !off.replica.checkpointsLeases)
        #expect(LaunchResult(["--experimental-initial-corrupt-check"]).configuration.replica.checksStateAtStart)
    }

    @Test func securityFlagMissingFromConfigFileAbortsStartup() {
        for outcome in [
            start(Self.encrypted, ["--client-cert-auth"]),
            start(Self.encrypted, environment: ["ETCD_PEER_CERT_ALLOWED_CN": "a"]),
            start(Self.encrypted + "client-cert-auth: false", ["--client-cert-auth"]),
            start(Self.encrypted, ["--tls-min-version=TLS1.3"]),
        ] {
            #expect(outcome.code == 1 && outcome.stderr.contains("would be ignored"), "\(outcome.stderr)")
        }
        #expect(
            start(Self.encrypted + "client-cert-auth: true", ["--client-cert-auth"]).configuration.clientTLS
                .requiresCertificate)
    }

    @Test(arguments: [
        ("127.0.0.1", "127.0.0.1", true), ("localhost", "127.0.0.1", true), ("0.0.0.0", "127.0.0.1", true),
        ("127.0.0.2", "0.0.0.0", true),
        ("127.0.0.1", "", true), ("::ffff:127.0.0.1", "127.0.0.1", true), ("127.0.0.2", "127.0.0.1", false),
        ("192.0.2.55", "0.0.0.0", false),
    ])
    func gatewayRecognisesItsOwnAddress(endpoint: String, listener: String, isOwn: Bool) {
        #expect(GatewayProgram.reaches(endpoint, listenerOn: listener) == isOwn)
    }
}
