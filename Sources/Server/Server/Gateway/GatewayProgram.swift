import Background
import Discovery
import Glibc
import GoCompat
import HTTPTransport
import Logging
import NIOCore
import NIOPosix
import Proxy
import TLS

/// The entry point of `etclite gateway`: parses the options and forwards connections until a signal arrives.
enum GatewayProgram {
    /// - Parameter arguments: The arguments after `gateway`.
    static func run(_ arguments: [String], environment: [String: String]) -> Never {
        switch GatewayLaunch(arguments) {
        case .exit(let code, let stdout, let stderr):
            FileOutput.write(stdout, to: STDOUT_FILENO)
            FileOutput.write(stderr, to: STDERR_FILENO)
            exit(code)
        case .run(let options):
            Signals.blockForMainThread()
            BackgroundPool.startSpareThread()
            // Logs to standard error, which cannot fail to open.
            _ = ProcessLog.open(ServerConfiguration())
            let next = NextStep("For the flags and their meaning", run: "etclite gateway start --help")
            do {
                try serve(options, environment)
            } catch {
                ProcessLog.flush()
                FileOutput.write(
                    next.appended(to: (error as? StartupError)?.reason ?? "\(error)") + "\n", to: STDERR_FILENO)
            }
            exit(1)
        }
    }

    private static func serve(_ given: GatewayOptions, _ environment: [String: String]) throws {
        var options = given
        let log = Logger(label: "proxy/tcpproxy")
        let loop = MultiThreadedEventLoopGroup(numberOfThreads: 1).next()
        if !options.discoveryDomain.isEmpty {
            options.endpoints = try verifyEndpoints(discoverEndpoints(options), options, log, on: loop)
        }
        guard let listen = HostAndPort(options.listenAddress), let port = listen.port else {
            throw StartupError.plain("listen tcp: address \(options.listenAddress): missing port in address")
        }
        var configuration = Gateway.Configuration()
        configuration.endpoints = try options.remotes()
        if let own = configuration.endpoints.first(where: {
            $0.port == Int(port) && reaches($0.host, listenerOn: listen.host)
        }) {
            throw StartupError.plain(
                "endpoint \(HostAndPort.bracketed(own.host)):\(own.port) is the gateway's own address, so each connection would loop. "
                    + "Change --endpoints or --listen-addr")
        }
        configuration.retryDelay = .milliseconds(options.retryMilliseconds)
        configuration.maxConnections = max(
            4, Int(clamping: min(HostEnvironment.live.fileDescriptorLimit(), 1 << 20)) / 2 - 50)
        let settings = configuration
        let gateway = try loop.submit { NIOLoopBound(Gateway(settings, log: log, loop: loop), eventLoop: loop) }.wait()
        do {
            _ = try loop.flatSubmit { gateway.value.listen(host: listen.host, port: Int(port)) }.wait()
        } catch {
            let reason = (error as? IOError).map { String(cString: strerror($0.errnoCode)).lowercased() } ?? "\(error)"
            throw StartupError.plain("listen tcp \(options.listenAddress): bind: \(reason)")
        }
        let names = configuration.endpoints.map { "\(HostAndPort.bracketed($0.host)):\($0.port)" }
        log.info("ready to proxy client requests to [\(names.joined(separator: " "))]")
        SystemNotification.send("READY=1", socketPath: environment["NOTIFY_SOCKET"])
        var signal = Signals.wait()
        // The gateway has nothing to reload.
        while signal == SIGHUP { signal = Signals.wait() }
        Logger(label: "pkg/osutil").notice(
            "received \(signal == SIGINT ? "interrupt" : "terminated") signal, shutting down...")
        try loop.submit { gateway.value.close() }.wait()
        ProcessLog.flush()
        Signals.terminateBySignal(signal)
    }

    /// Whether a connection to `host` can arrive at a socket of the same port that is bound to `listener`
    /// (CVE-2020-15114).
    static func reaches(_ host: String, listenerOn listener: String) -> Bool {
        func resolve(_ name: String) -> [String] {
            NameLookup.addresses(of: name).run().map { String($0.trimmingPrefix("::ffff:")) }
        }
        // Linux connects the unspecified address to the loopback address.
        let targets = resolve(host).map { ["0.0.0.0": "127.0.0.1", "::": "::1"][$0] ?? $0 }
        let bound = listener.isEmpty ? ["::"] : resolve(listener)
        let isWildcard = bound.contains("::") || bound.contains("0.0.0.0")
        return targets.contains { isWildcard ? HostEnvironment.live.isLocalAddress($0) : bound.contains($0) }
    }

    /// Drops TLS endpoints whose certificate does not verify, because DNS responses are easy to forge.
    private static func verifyEndpoints(
        _ urls: [String], _ options: GatewayOptions, _ log: Logger, on loop: any EventLoop
    ) throws
        -> [String]
    {
        var settings = TLSSettings()
        if !options.trustedCAFile.isEmpty { settings.trustedCAFile = options.trustedCAFile }
        let http = HTTPClient(eventLoop: loop, tls: try .forClient(settings))
        return try urls.filter { text in
            let url = try HTTPURL(parsing: text)
            guard url.isEncrypted else { return true }
            do {
                let channel = try http.dial(url, timeout: .seconds(5), options: { $0 }, initialize: { _ in }).wait()
                // The handshake verified the certificate. The result of closing without a request does not matter.
                channel.close(promise: nil)
                return true
            } catch {
                log.error("skipping discovered endpoint \(text): \(HTTPClientError(dialling: error, to: url))")
                return false
            }
        }
    }

    private static func discoverEndpoints(_ options: GatewayOptions) throws -> [String] {
        let found = try ServiceDiscovery.targets(
            "etcd-client", suffix: options.discoveryServiceName, domain: options.discoveryDomain)
        let (accepted, ignored) = ServiceDiscovery.secure(found, allowInsecure: options.isInsecureDiscoveryAllowed)
        for line in ignored { FileOutput.write(line + "\n", to: STDERR_FILENO) }
        guard !accepted.isEmpty else { throw StartupError.plain("no endpoints found") }
        return accepted.map(\.url)
    }
}
