import Discovery
import HTTPTransport
import TLS

/// The environment of a command. Tests substitute their own.
struct ControlContext: Sendable {
    /// The commands that etcdctl lacks. They are parsed like those of API 3, whatever `ETCDCTL_API` says.
    let extraCommands: [Command]
    var environment: [String: String]
    /// False if API 3 was chosen without `ETCDCTL_API`.
    var isAPIExplicit = true
    let console: Console
    private(set) var http: HTTPClient
    /// After this is called, Ctrl-C exits with status 0.
    let exitOnInterrupt: @Sendable () -> Void
    /// Waits for SIGINT or SIGTERM. After this is called, those signals no longer terminate the process.
    var waitForInterrupt: @Sendable () async -> Void = { try? await Task.sleep(for: .seconds(1 << 32)) }
    /// Looks up a domain's client endpoints in DNS SRV records. `name` is a service name suffix, usually empty. Blocks the
    /// thread.
    var findTargets: @Sendable (_ domain: String, _ name: String) throws -> [ServiceDiscovery.Target] = {
        try ServiceDiscovery.targets("etcd-client", suffix: $1, domain: $0)
    }

    /// Returns a context whose HTTP client uses these trust roots and client certificate.
    func withTLS(_ tls: TLSPolicy) -> ControlContext {
        var context = self
        context.http = http.with(tls)
        return context
    }
}
