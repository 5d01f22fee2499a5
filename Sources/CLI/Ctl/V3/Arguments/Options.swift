import EtcdClient
import GRPCTransport
import GoCompat
import HTTPTransport
import OperatorText
import Synchronization
import TLS

extension V3 {
    /// The global v3 options, from flags or from their environment variables.
    package struct Options: Sendable {
        /// The flags, completed from the environment.
        fileprivate let values: ParsedFlags
        package let format: Printer.Format
        let release: EtcdRelease
        let tls: Encryption

        /// The flags that the command line or the environment has set.
        var given: Set<String> { values.given }
        var isHexadecimal: Bool { values.bool("hex") }
        package var commandTimeout: Duration { .nanoseconds(values.duration("command-timeout")) }
        /// True if `commandTimeout` was set explicitly.
        package var hasCommandTimeout: Bool { values.given.contains("command-timeout") }
        /// A token to use instead of a user and password.
        var token: String? { values.optionalString("auth-jwt-token") }

        static let flags: [Flag] = [
            Flag(
                "auth-jwt-token", kind: .string(), usage: "authenticate with this token instead of a user and password"),
            Flag(
                "cacert", kind: .string(),
                usage: "verify certificates of TLS-enabled secure servers using this CA bundle"),
            Flag("cert", kind: .string(), usage: "identify secure client using this TLS certificate file"),
            Flag(
                "command-timeout", kind: .duration(default: 5_000_000_000, text: "5s"),
                usage: "timeout for short running command (excluding dial timeout)"),
            Flag("debug", kind: .bool, usage: "enable client-side debug logging"),
            Flag(
                "dial-timeout", kind: .duration(default: 2_000_000_000, text: "2s"),
                usage: "dial timeout for client connections"),
            Flag(
                "discovery-srv", "d", kind: .string(),
                usage: "domain name to query for SRV records describing cluster endpoints"),
            Flag("discovery-srv-name", kind: .string(), usage: "service name to query when using DNS discovery"),
            Flag("endpoints", kind: .strings, placeholder: "[\(defaultEndpoint)]", usage: "gRPC endpoints"),
            Flag(
                "etcd-version", kind: .string(default: EtcdRelease.standard.rawValue),
                usage: "print the version and the columns of this release of etcd's tools (3.4, 3.5, 3.6, 3.7)"),
            Flag("hex", kind: .bool, usage: "print byte strings as hex encoded strings"),
            Flag(
                "insecure-discovery", kind: .boolDefaultTrue,
                usage: "accept insecure SRV records describing cluster endpoints"),
            Flag(
                "insecure-skip-tls-verify", kind: .bool,
                usage:
                    "skip server certificate verification (CAUTION: this option should be enabled only for testing purposes)"
            ),
            Flag(
                "insecure-transport", kind: .boolDefaultTrue, usage: "disable transport security for client connections"
            ),
            Flag(
                "keepalive-time", kind: .duration(default: 2_000_000_000, text: "2s"),
                usage: "keepalive time for client connections"),
            Flag(
                "keepalive-timeout", kind: .duration(default: 6_000_000_000, text: "6s"),
                usage: "keepalive timeout for client connections"),
            Flag("key", kind: .string(), usage: "identify secure client using this TLS key file"),
            Flag("max-recv-bytes", kind: .int, usage: "no effect: responses of up to 1 GiB are accepted"),
            Flag("max-request-bytes", kind: .int, usage: "no effect: only the server limits the size of a request"),
            Flag(
                "password", kind: .string(),
                usage: "password for authentication (if this option is used, --user option shouldn't include password)"),
            Flag(
                "user", kind: .string(),
                usage: "username[:password] for authentication (prompt if password is not supplied)"),
            Flag(
                "write-out", "w", kind: .string(default: "simple"),
                usage: "set the output format (fields, json, protobuf, simple, table)"),
        ]

        fileprivate static let defaultEndpoint = "127.0.0.1:2379"

        /// - Parameter parsed: The flags, which take precedence over environment variables.
        init(_ parsed: ParsedFlags, environment: [String: String], acceptsYAML: Bool = false) throws(CommandError) {
            var flags = parsed
            for flag in Self.flags where !parsed.given.contains(flag.name) {
                let variable = "ETCDCTL_" + flag.name.uppercased().replacing("-", with: "_")
                guard let value = environment[variable], !value.isEmpty else { continue }
                var unit = ""
                // etcdctl runs with a timeout that lacks its unit.
                if case .duration = flag.kind, UInt32(value) != nil { unit = "s" }
                do throws(FlagError) {
                    try flags.set(flag, as: flag.name, to: value + unit)
                } catch {
                    throw CommandError(v3: "invalid value \"\(value)\" for \(variable)")
                }
            }
            values = flags
            guard let release = EtcdRelease(version: flags.string("etcd-version")) else {
                throw CommandError(usage: "--etcd-version must be 3.4, 3.5, 3.6 or 3.7")
            }
            self.release = release
            let formatName = flags.string("write-out")
            guard let format = acceptsYAML && formatName == "yaml" ? .simple : Printer.Format(rawValue: formatName)
            else {
                throw CommandError(v3: "unsupported output format", status: CommandError.badFeature)
            }
            self.format = format
            var files = TLSSettings()
            files.certificateFile = flags.optionalString("cert")
            files.keyFile = flags.optionalString("key")
            files.trustedCAFile = flags.optionalString("cacert")
            files.trustsAnyServer = flags.bool("insecure-skip-tls-verify")
            tls = Encryption(settings: files, isRequired: !flags.bool("insecure-transport"))
        }

        /// The settings of a client, with the meaning that etcdctl gives to a duration of 0.
        fileprivate var clientSettings: V3Client.Settings {
            func positive(_ name: String) -> Duration? {
                values.duration(name) > 0 ? .nanoseconds(values.duration(name)) : nil
            }
            var settings = V3Client.Settings()
            // Large, because a range response can contain every key.
            settings.maxMessageBytes = 1 << 30
            settings.callTimeout = commandTimeout
            settings.dialTimeout = positive("dial-timeout") ?? commandTimeout
            settings.keepAlive = positive("keepalive-time").map {
                GRPCClient.KeepAlive(interval: $0, timeout: positive("keepalive-timeout") ?? .seconds(20))
            }
            settings.metadata = ["user-agent": "etclitectl"]
            return settings
        }
    }

    /// The TLS options for one cluster. Only a command that connects reads the files.
    struct Encryption: Sendable {
        var settings: TLSSettings
        let isRequired: Bool

        /// The scheme for endpoints that have none.
        var scheme: String { settings.isEmpty && !isRequired ? "http://" : "https://" }

        func load() throws(CommandError) -> TLSPolicy {
            do throws(TLSError) { return try .forClient(settings) } catch {
                throw CommandError(usage: error.description)
            }
        }
    }

    package typealias Credentials = (name: String, password: String)

    /// The flags, options and environment of a running v3 command.
    package struct Invocation: Sendable {
        let words: ParsedWords
        package let options: Options
        let context: ControlContext

        package var flags: ParsedFlags { words.flags }
        package var arguments: [String] { words.flags.arguments }
        package var console: Console { context.console }
        var operands: [[UInt8]] { arguments.map(ByteText.bytes) }
        var printer: Printer { Printer(format: options.format, isHexadecimal: options.isHexadecimal, console: console) }

        package func requireArguments(_ count: Int, _ usage: String) throws(CommandError) {
            guard arguments.count == count else { throw CommandError(usage: usage) }
        }

        func singleArgument(_ usage: String) throws(CommandError) -> String {
            try requireArguments(1, usage)
            return arguments[0]
        }

        /// Returns a client for the endpoints, authenticated if a user is configured.
        ///
        /// - Throws: `CommandError`.
        package func connect() async throws -> Client {
            try await unauthenticatedClient().authenticated(as: credentials())
        }

        /// Returns a client without authenticating.
        ///
        /// - Parameter moreDefaults: Endpoints to try after the default one, if the user gave none.
        package func unauthenticatedClient(moreDefaults: [String] = []) async throws -> Client {
            let values = options.values
            for name in ["cert", "key", "cacert"]
            where values.given.contains(name) && values.optionalString(name) == nil {
                throw CommandError(usage: "empty string is passed to --\(name) option")
            }
            var texts = try await context.discoverEndpoints(
                in: values.optionalString("discovery-srv"), name: values.string("discovery-srv-name"),
                allowInsecure: values.bool("insecure-discovery"), errorPrefix: "Error: ")
            let listed = values.list("endpoints").flatMap(Blanks.endpoints)
            let guesses = texts.isEmpty && listed.isEmpty ? moreDefaults : []
            if texts.isEmpty { texts = listed.isEmpty ? [Options.defaultEndpoint] + guesses : listed }
            var tls = options.tls
            let isEncrypted = try texts.contains { try Self.endpoint($0, scheme: tls.scheme).url.isEncrypted }
            if isEncrypted, !context.isAPIExplicit {
                tls.settings = V2Spelling.completed(tls.settings, from: context.environment)
            }
            return try client(texts, tls: tls, token: options.token, toleratedFailures: guesses.count)
        }

        /// - Parameter toleratedFailures: So many endpoints may be unreachable before any of them is reported.
        func client(_ addresses: [String], tls: Encryption, token: String? = nil, toleratedFailures: Int = 0) throws
            -> Client
        {
            var settings = options.clientSettings
            let held = Mutex<[String]>([])
            settings.report = { [console] failure in
                let due = held.withLock { held in
                    held.append(failure)
                    guard held.count > toleratedFailures else { return [String]() }
                    defer { held = [] }
                    return held
                }
                for line in due { console.errorLine(line) }
            }
            return try Client(
                endpoints: addresses.map { try Self.endpoint($0, scheme: tls.scheme) },
                http: context.http.with(tls.load()),
                settings: settings, token: token)
        }

        package static func endpoint(_ text: String, scheme: String) throws(CommandError) -> Endpoint {
            // In Go, an address without a host means this machine.
            let address = text.hasPrefix(":") ? "127.0.0.1" + text : text
            do throws(HTTPClientError) {
                return Endpoint(text: text, url: try HTTPURL(parsing: text.contains("://") ? text : scheme + address))
            } catch {
                throw CommandError(usage: error.description)
            }
        }

        /// Returns the configured user, if any. Prompts for a password that was not given.
        package func credentials() throws(CommandError) -> Credentials? {
            guard options.token == nil else { return nil }
            return try credentials(
                user: options.values.optionalString("user"), password: options.values.optionalString("password"))
        }

        /// - Parameter user: `name[:password]`.
        func credentials(user: String?, password: String?) throws(CommandError) -> Credentials? {
            guard let user else { return nil }
            if let password { return (user, password) }
            if let colon = user.firstIndex(of: ":") {
                return (String(user[..<colon]), String(user[user.index(after: colon)...]))
            }
            guard let typed = try console.readPassword("Password: ") else { throw CommandError(v3: "EOF") }
            return (user, typed)
        }
    }
}
