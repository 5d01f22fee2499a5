import GoCompat
import TLS

/// The global v2 options, from the flags before the command or from their environment variables.
package struct GlobalOptions: Sendable {
    /// The unparsed endpoints.
    let endpoints: [String]
    /// The domain for DNS SRV discovery. Discovered endpoints take precedence over `endpoints`.
    let discoveryDomain: String?
    let isInsecureDiscoveryAllowed: Bool
    let skipsSync: Bool
    /// `--output` as given.
    let output: String
    /// Nil if `output` names no format.
    var format: ResponseFormat? { ResponseFormat(rawValue: output) }
    let isDebug: Bool
    /// The timeout for each response header; zero disables it.
    let requestTimeout: Duration
    /// The timeout for a whole command, except for watches.
    let totalTimeout: Duration
    /// `name[:password]`.
    let username: String?
    /// The TLS options for encrypted endpoints. Only a command that connects reads the files.
    let tls: TLSSettings

    package static let flags: [Flag] = [
        Flag("debug", kind: .bool, usage: "output cURL commands which can be used to reproduce the request"),
        Flag("no-sync", kind: .bool, usage: "don't synchronize cluster information before sending request"),
        Flag(
            "output", "o", kind: .string(default: "simple"), placeholder: "simple",
            usage: "output response in the given format (simple, `extended` or `json`)"),
        Flag(
            "discovery-srv", "D", kind: .string(),
            usage: "domain name to query for SRV records describing cluster endpoints"),
        Flag(
            "insecure-discovery", kind: .bool,
            usage: "accept insecure SRV records describing cluster endpoints"),
        Flag("peers", "C", kind: .string(), usage: "DEPRECATED - \"--endpoints\" should be used instead"),
        Flag("endpoint", kind: .string(), usage: "DEPRECATED - \"--endpoints\" should be used instead"),
        Flag(
            "endpoints", kind: .string(),
            usage: "a comma-delimited list of machine addresses in the cluster (default: \"\(defaultEndpoints)\")"),
        Flag("cert-file", kind: .string(), usage: "identify HTTPS client using this SSL certificate file"),
        Flag("key-file", kind: .string(), usage: "identify HTTPS client using this SSL key file"),
        Flag(
            "ca-file", kind: .string(),
            usage: "verify certificates of HTTPS-enabled servers using this CA bundle"),
        Flag(
            "username", "u", kind: .string(),
            usage: "provide username[:password] and prompt if password is not supplied."),
        Flag(
            "timeout", kind: .duration(default: 2_000_000_000, text: "2s"),
            usage: "connection timeout per request"),
        Flag(
            "total-timeout", kind: .duration(default: 5_000_000_000, text: "5s"),
            usage: "timeout for the command execution (except watch)"),
    ]

    private static let defaultEndpoints = "http://127.0.0.1:2379,http://127.0.0.1:4001"

    package init(_ flags: ParsedFlags, environment: [String: String]) {
        func firstNonEmpty(_ texts: String?...) -> String? { texts.compactMap { $0 }.first { !$0.isEmpty } }
        discoveryDomain = firstNonEmpty(flags.string("discovery-srv"), environment["ETCDCTL_DISCOVERY_SRV"])
        isInsecureDiscoveryAllowed =
            flags.bool("insecure-discovery")
            || GoLiteral.bool(environment["ETCDCTL_INSECURE_DISCOVERY"] ?? "") == true
        let list =
            firstNonEmpty(
                flags.string("endpoints"), flags.string("endpoint"), flags.string("peers"),
                environment["ETCDCTL_ENDPOINTS"], environment["ETCDCTL_ENDPOINT"], environment["ETCDCTL_PEERS"])
            ?? Self.defaultEndpoints
        endpoints = Blanks.endpoints(list)
        skipsSync = flags.bool("no-sync")
        output = flags.string("output")
        isDebug = flags.bool("debug")
        requestTimeout = .nanoseconds(flags.duration("timeout"))
        totalTimeout = .nanoseconds(flags.duration("total-timeout"))
        username = firstNonEmpty(flags.string("username"), environment["ETCDCTL_USERNAME"])
        var tls = TLSSettings()
        tls.certificateFile = firstNonEmpty(flags.string("cert-file"), environment["ETCDCTL_CERT_FILE"])
        tls.keyFile = firstNonEmpty(flags.string("key-file"), environment["ETCDCTL_KEY_FILE"])
        tls.trustedCAFile = firstNonEmpty(flags.string("ca-file"), environment["ETCDCTL_CA_FILE"])
        self.tls = tls
    }
}
