import Discovery
import GoCompat
import HTTPTransport

/// The options of v3 discovery, and the `discovery-config` block that holds them in a config file.
enum V3DiscoveryOptions {
    static let options: [Option] = [
        Option("discovery-token", .text, "", .bootstrapOnly, "v3 discovery: the token of the new cluster."),
        option("endpoints", .list, "", "comma-separated gRPC endpoints of the discovery service."),
        option("dial-timeout", .duration, "2s", "timeout for connecting to an endpoint."),
        option("request-timeout", .duration, "5s", "timeout of a request, once connected."),
        option("keepalive-time", .duration, "2s", "interval of keep-alive pings; no connection is ever idle.", .inert),
        option("keepalive-timeout", .duration, "6s", "timeout of keep-alive pings.", .inert),
        option("insecure-transport", .boolean, "true", "allow clear text for an endpoint without a scheme."),
        option("insecure-skip-tls-verify", .boolean, "false", "do not verify the service's certificate."),
        option("cert", .path, "", "client certificate."),
        option("key", .path, "", "key of the client certificate."),
        option("cacert", .path, "", "CA certificates that verify the service."),
        option("server-name", .text, "", "name in the service's certificate, if it is not the endpoint's host."),
        option("user", .text, "", "user name, or NAME:PASSWORD."),
        option("password", .text, "", "password of --discovery-user."),
    ]

    private static func option(
        _ name: String, _ kind: Option.Kind, _ defaultValue: String, _ help: String,
        _ support: Option.Support = .supported
    ) -> Option {
        Option("discovery-" + name, kind, defaultValue, support, "v3 discovery: " + help)
    }

    /// Nil if v3 discovery is not used.
    static func settings(_ settings: Settings) -> V3DiscoverySettings? {
        func text(_ name: String) -> String? { settings.given("discovery-" + name) }
        func timeout(_ name: String) -> Duration? {
            text(name).flatMap { GoLiteral.duration($0) }.flatMap { $0 > 0 ? .nanoseconds(min($0, 1 << 55)) : nil }
        }
        guard let token = text("token"), let endpoints = text("endpoints") else { return nil }
        var result = V3DiscoverySettings()
        result.token = token
        result.endpoints = Blanks.items(endpoints)
        result.dialTimeout = timeout("dial-timeout") ?? result.dialTimeout
        result.requestTimeout = timeout("request-timeout") ?? result.requestTimeout
        result.tls.certificateFile = text("cert")
        result.tls.keyFile = text("key")
        result.tls.trustedCAFile = text("cacert")
        result.tls.trustsAnyServer = settings.boolean("discovery-insecure-skip-tls-verify")
        result.serverName = text("server-name")
        result.requiresTLS = !settings.boolean("discovery-insecure-transport")
        result.user = text("user") ?? ""
        result.password = text("password") ?? ""
        if result.password.isEmpty, let colon = result.user.firstIndex(of: ":") {
            result.password = String(result.user[colon...].dropFirst())
            result.user = String(result.user[..<colon])
        }
        return result
    }

    static func verify(_ settings: Settings) throws(StartupError) {
        let discovery = Self.settings(settings)
        let isPartial = settings.isGiven("discovery-token") || settings.isGiven("discovery-endpoints")
        guard let discovery, !discovery.endpoints.isEmpty else {
            if isPartial { throw .verification("both --discovery-token and --discovery-endpoints must be set") }
            return
        }
        for other in ["initial-cluster", "discovery", "discovery-srv", "discovery-proxy"] where settings.isGiven(other)
        {
            throw .verification(
                "multiple discovery or bootstrap flags are set. Choose one of \"\(other)\" and \"discovery-endpoints\"")
        }
        guard (discovery.tls.certificateFile == nil) == (discovery.tls.keyFile == nil) else {
            throw .verification("both --discovery-cert and --discovery-key must be set")
        }
        do { _ = try discovery.urls() } catch { throw .verification("invalid --discovery-endpoints: \(error)") }
    }

    // MARK: Config file

    /// The values in the `discovery-config` block, each with its path and its option.
    static func values(in node: YAMLNode, at path: String) throws(StartupError) -> [(
        key: String, option: String, node: YAMLNode
    )] {
        if node.isNull { return [] }
        guard let mapping = node.mapping else { throw .verification("\(path) in the config file must be a mapping") }
        var values: [(key: String, option: String, node: YAMLNode)] = []
        for pair in mapping {
            let name = pair.key.scalar?.string.lowercased() ?? ""
            let key = "\(path).\(name)"
            let option = "discovery-" + (name == "username" ? "user" : name)
            if (path == "discovery-config" ? ["client"] : path.hasSuffix(".client") ? ["secure", "auth"] : []).contains(
                name)
            {
                values += try Self.values(in: pair.value, at: key)
            } else if options.contains(where: { $0.name == option }) {
                values.append((key, option, pair.value))
            } else if !["max-request-bytes", "max-recv-bytes"].contains(name) {
                throw .verification(
                    "unknown key \(GoFormat.quoted(key)) in the config file. Check its spelling and indentation, or remove it"
                )
            }
        }
        return values
    }
}
