import Discovery
import NIOCore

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

    package init() {}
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
        var options = GatewayOptions()
        var rest = arguments[...]
        rest.remove(at: command)
        while let argument = rest.popFirst() {
            if argument == "-h" || argument == "--help" {
                self = .exit(code: 0, stdout: "start the gateway\n\n" + Self.startUsage, stderr: "")
                return
            }
            // As in etcd, positional arguments are ignored.
            guard argument.hasPrefix("-"), argument != "-", argument != "--" else { continue }
            let name = argument.drop { $0 == "-" }.prefix { $0 != "=" }
            let inline = argument.firstIndex(of: "=").map { String(argument[argument.index(after: $0)...]) }
            if name == "insecure-discovery" {
                guard let value = OptionValue.boolean(inline ?? "true") else {
                    self = Self.usageError("invalid argument \(Quoted.go(inline ?? "")) for \"--insecure-discovery\" flag")
                    return
                }
                options.isInsecureDiscoveryAllowed = value
                continue
            }
            guard Self.valueFlags.contains(String(name)) else {
                self = Self.usageError("unknown flag: --\(name)")
                return
            }
            guard let value = inline ?? rest.popFirst() else {
                self = Self.usageError("flag needs an argument: --\(name)")
                return
            }
            if let problem = options.set(String(name), value) {
                self = Self.usageError("invalid argument \(Quoted.go(value)) for \"--\(name)\" flag: \(problem)")
                return
            }
        }
        self = .run(options)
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

    private static func usageError(_ reason: String) -> GatewayLaunch {
        .exit(code: 1, stdout: "", stderr: "Error: \(reason)\n\(startUsage)\n\(reason)\n")
    }
}

extension GatewayOptions {
    /// - Returns: An error message if the value is invalid.
    fileprivate mutating func set(_ name: String, _ value: String) -> String? {
        switch name {
        case "endpoints": endpoints = Blanks.items(value)
        case "listen-addr": listenAddress = value
        case "discovery-srv": discoveryDomain = value
        case "discovery-srv-name": discoveryServiceName = value
        case "trusted-ca-file": trustedCAFile = value
        default:
            guard let milliseconds = GoDuration.milliseconds(value), (1...86_400_000).contains(milliseconds) else {
                return "not a duration between 1ms and 24h"
            }
            retryMilliseconds = milliseconds
        }
        return nil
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
                throw .plain("error parsing endpoint \(Quoted.go(endpoint))")
            }
            remotes.append((address.host, Int(port)))
        }
        return remotes
    }
}

/// Go's `time.ParseDuration`, to the millisecond.
enum GoDuration {
    static func milliseconds(_ text: String) -> Int64? {
        guard OptionValue.isDuration(text), !text.hasPrefix("-") else { return nil }
        let units: [(String, Double)] = [
            ("ns", 1e-6), ("us", 1e-3), ("µs", 1e-3), ("μs", 1e-3), ("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000),
        ]
        var total = 0.0
        var rest = text.hasPrefix("+") ? text.dropFirst() : text[...]
        if rest == "0" { return 0 }
        while !rest.isEmpty {
            let number = rest.prefix { $0.isNumber || $0 == "." }
            rest = rest.dropFirst(number.count)
            let unit = rest.prefix { $0.isLetter }
            rest = rest.dropFirst(unit.count)
            guard let value = Double(number), let scale = units.first(where: { $0.0 == unit })?.1 else { return nil }
            total += value * scale
        }
        return total < 1e15 ? Int64(total) : nil
    }
}
