import GoCompat

/// The options of `etclite gateway start`. The flags are the same as etcd's.
package struct GatewayOptions: Equatable, Sendable {
    package var endpoints = ["127.0.0.1:2379"]
    package var listenAddress = "127.0.0.1:23790"
    package var retryMilliseconds: Int64 = 60_000
    package var discoveryDomain = ""
    package var discoveryServiceName = ""
    package var isInsecureDiscoveryAllowed = false
    /// The CA that must have signed the certificates of endpoints found in DNS; empty for the system's CAs.
    package var trustedCAFile = ""
}

/// The result of parsing the gateway's command line: run, or print a text and exit.
enum GatewayLaunch: Equatable {
    case run(GatewayOptions)
    case exit(code: Int32, stdout: String, stderr: String)

    static let usage = """
        gateway related command

        Usage:
          etclite gateway [command]

        Available Commands:
          start       start the gateway

        Flags:
          -h, --help   help for gateway

        Use "etclite gateway [command] --help" for more information about a command.

        """

    static let startUsage = """
        Usage:
          etclite gateway start [flags]

        Flags:
              --discovery-srv string        DNS domain whose SRV records list the endpoints
              --discovery-srv-name string   suffix of the SRV service name used with --discovery-srv
              --endpoints strings           comma separated etcd cluster endpoints (default [127.0.0.1:2379])
          -h, --help                        help for start
              --insecure-discovery          also accept endpoints without TLS from SRV records
              --listen-addr string          listen address (default "127.0.0.1:23790")
              --retry-delay duration        delay before a failed endpoint is retried (default 1m0s)
              --trusted-ca-file string      CA file that verifies the certificates of endpoints from SRV records

        """

    /// - Parameter arguments: The arguments after `gateway`.
    init(_ arguments: [String]) {
        guard let command = Self.command(of: arguments), arguments[command] == "start" else {
            self = .exit(code: 0, stdout: Self.usage, stderr: "")
            return
        }
        var rest = arguments
        rest.remove(at: command)
        do throws(FlagError) {
            // As in etcd, positional arguments are ignored.
            let flags = try LongFlagParser(flags: Self.flags).parse(rest).flags
            if flags.bool("help") {
                self = .exit(code: 0, stdout: "start the gateway\n\n" + Self.startUsage, stderr: "")
            } else {
                self = .run(try GatewayOptions(flags))
            }
        } catch {
            self = .exit(code: 1, stdout: "", stderr: "Error: \(error.text)\n\(Self.startUsage)\n\(error.text)\n")
        }
    }

    /// The index of the first argument that is neither a flag nor a flag's value. Flags may precede or follow it.
    private static func command(of arguments: [String]) -> Int? {
        var index = 0
        while index < arguments.count, arguments[index].hasPrefix("-") {
            let takesValue = valueFlags.contains(String(arguments[index].drop { $0 == "-" }))
            index += takesValue ? 2 : 1
        }
        return index < arguments.count ? index : nil
    }

    private static let valueFlags = [
        "endpoints", "listen-addr", "retry-delay", "discovery-srv", "discovery-srv-name", "trusted-ca-file",
    ]

    private static let flags =
        valueFlags.map { Flag($0, kind: .string(), usage: "") } + [
            Flag("insecure-discovery", kind: .bool, usage: ""), Flag.help,
        ]
}

extension GatewayOptions {
    fileprivate init(_ flags: ParsedFlags) throws(FlagError) {
        self.init()
        if flags.given.contains("endpoints") { endpoints = Blanks.endpoints(flags.string("endpoints")) }
        if flags.given.contains("listen-addr") { listenAddress = flags.string("listen-addr") }
        discoveryDomain = flags.string("discovery-srv")
        discoveryServiceName = flags.string("discovery-srv-name")
        isInsecureDiscoveryAllowed = flags.bool("insecure-discovery")
        trustedCAFile = flags.string("trusted-ca-file")
        guard flags.given.contains("retry-delay") else { return }
        let delay = flags.string("retry-delay")
        retryMilliseconds = (GoLiteral.duration(delay) ?? 0) / 1_000_000
        guard (1...86_400_000).contains(retryMilliseconds) else {
            throw FlagError(
                text:
                    "invalid argument \(GoFormat.quoted(delay)) for \"--retry-delay\" flag: not a duration between 1ms and 24h"
            )
        }
    }

    /// The endpoints as host and port. A scheme is accepted and ignored, because etcd's endpoints are URLs elsewhere.
    ///
    /// - Throws: `.plain` with etcd's message.
    package func remotes() throws(StartupError) -> [(host: String, port: Int)] {
        guard !endpoints.isEmpty else { throw .plain("no endpoints found") }
        var remotes: [(host: String, port: Int)] = []
        for endpoint in endpoints {
            var bare = endpoint[...]
            for scheme in ["http://", "https://"] where bare.lowercased().hasPrefix(scheme) {
                bare = bare.dropFirst(scheme.count)
            }
            if bare.hasSuffix("/") { bare = bare.dropLast() }
            guard let address = HostAndPort(bare), let port = address.port, port != 0, !address.host.isEmpty else {
                throw .plain("error parsing endpoint \(GoFormat.quoted(endpoint))")
            }
            remotes.append((address.host, Int(port)))
        }
        return remotes
    }
}
