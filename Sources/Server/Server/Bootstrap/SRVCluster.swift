import Background
import Discovery
import GoCompat
import HTTPTransport
import Logging

/// The initial members, built from DNS SRV records.
struct SRVCluster {
    /// In the syntax of `--initial-cluster`. The other members get placeholder names, on which nothing depends.
    let text: String
    let notices: [StartupLogEvent]

    /// - Parameters:
    ///   - name: This member's name.
    ///   - own: This member's peer URLs.
    ///   - addresses: Resolves a host; returns an empty set for an unknown one.
    init(
        _ targets: [ServiceDiscovery.Target], name: String, own: [EndpointURL], addresses: (String) -> Set<String>
    ) throws(StartupError) {
        var localEndpoints: [(url: EndpointURL, addresses: Set<String>)] = []
        for url in own where !url.scheme.isSocketFile {
            let found = addresses(url.host)
            guard !found.isEmpty else { throw Self.failure("lookup \(url.host): no such host") }
            localEndpoints.append((url, found))
        }
        var items: [String] = []
        var notices: [StartupLogEvent] = []
        var placeholders = 0
        for target in targets {
            let url = "\(target.scheme)://\(target.host):\(target.port)"
            let found = addresses(target.host)
            guard !found.isEmpty else {
                notices.log(
                    .warning, "skipping \(url) from DNS for \(target.service): lookup \(target.host): no such host",
                    label: "embed")
                continue
            }
            let match = localEndpoints.first { endpoint in
                endpoint.url.port == target.port
                    && (endpoint.url.host == target.host || !endpoint.addresses.isDisjoint(with: found))
            }
            if let match, match.url.scheme != target.scheme {
                throw Self.failure(
                    "bootstrap at \(url) from DNS for \(target.service) has scheme mismatch with expected peer \(match.url.text)"
                )
            }
            items.append("\(match == nil ? String(placeholders) : name)=\(url)")
            if match == nil { placeholders += 1 }
            notices.log(.notice, "got bootstrap from DNS for \(target.service) at \(items.last ?? "")", label: "embed")
        }
        guard !items.isEmpty else {
            throw Self.failure(
                "no target of the SRV records of \(targets.map(\.service).first ?? "") resolves to an address")
        }
        text = items.joined(separator: ",")
        self.notices = notices
    }

    /// - Throws: If a target does not form a valid URL.
    func parse() throws(StartupError) -> InitialCluster {
        do { return try InitialCluster(parsing: text) } catch { throw .fatal(error.text) }
    }

    static func failure(_ reason: String) -> StartupError { .fatal("error setting up initial cluster: \(reason)") }
}

extension ServerConfiguration {
    /// Looks up the initial cluster in DNS.
    ///
    /// - Parameter isMember: Whether this process must appear in the records; false for a proxy.
    func clusterFromSRV(using client: PeerClient, isMember: Bool = true) throws -> InitialCluster {
        let domain = discovery.domain
        let suffix = discovery.serviceName
        let name = name
        let own = isMember ? initialAdvertisePeerURLs : []
        // The lookup blocks, so it runs on the thread pool.
        let cluster = try client.wait { () async throws -> SRVCluster in
            try await Task(executorPreference: BackgroundPool.member) {
                do {
                    let targets = try ServiceDiscovery.targets("etcd-server", suffix: suffix, domain: domain)
                    return try SRVCluster(targets, name: name, own: own) { Set(NameLookup.addresses(of: $0).run()) }
                } catch let error as ServiceDiscovery.ServiceDiscoveryError {
                    let reasons = error.reasons.map { "error querying DNS SRV records for _\($0.service) \($0.reason)" }
                    throw SRVCluster.failure(reasons.joined(separator: "; "))
                }
            }.value
        }
        for notice in cluster.notices { Logger(label: notice.label).log(level: notice.level, "\(notice.text)") }
        let found = try cluster.parse()
        guard !isMember || found.members.contains(where: { $0.name == name }) else {
            throw SRVCluster.failure("cannot find local etcd member \(GoFormat.quoted(name)) in SRV records")
        }
        return found
    }
}
