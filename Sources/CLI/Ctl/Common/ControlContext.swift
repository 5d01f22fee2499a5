import Discovery
import HTTPTransport
import NIOPosix

/// The environment of a command. Tests substitute their own.
struct ControlContext: Sendable {
    /// The commands that etcdctl lacks. They are parsed like those of API 3, whatever `ETCDCTL_API` says.
    let extraCommands: [Command]
    var environment: [String: String]
    var program = ProgramName(path: "etclitectl")
    /// False if API 3 was chosen without `ETCDCTL_API`.
    var isAPIExplicit = true
    var console: Console
    var http: HTTPClient
    var kubeadm = KubeadmCertificates()
    /// After this is called, Ctrl-C exits with status 0.
    let exitOnInterrupt: @Sendable () -> Void
    /// Waits for SIGINT or SIGTERM. After this is called, those signals no longer terminate the process.
    var waitForInterrupt: @Sendable () async -> Void = { try? await Task.sleep(for: .seconds(1 << 32)) }
    /// Looks up a domain's client endpoints in DNS SRV records. `name` is a service name suffix, usually empty. Blocks
    /// the thread.
    var findTargets: @Sendable (_ domain: String, _ name: String) throws -> [ServiceDiscovery.Target] = {
        try ServiceDiscovery.targets("etcd-client", suffix: $1, domain: $0)
    }

    /// Returns the endpoints in the domain's SRV records, and reports the insecure ones that it drops.
    ///
    /// - Parameter errorPrefix: Precedes the message of a failed lookup.
    func discoverEndpoints(in domain: String?, name: String = "", allowInsecure: Bool, errorPrefix: String = "")
        async throws
        -> [String]
    {
        guard let domain else { return [] }
        do {
            let found = try await NIOThreadPool.singleton.runIfActive { try findTargets(domain, name) }
            let (accepted, ignored) = ServiceDiscovery.secure(found, allowInsecure: allowInsecure)
            for line in ignored { console.errorLine(line) }
            return accepted.map(\.url)
        } catch let error as ServiceDiscovery.ServiceDiscoveryError {
            throw CommandError(lines: errorPrefix + error.description)
        }
    }
}
