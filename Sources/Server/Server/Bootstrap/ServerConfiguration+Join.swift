import Discovery
import GoCompat

extension ServerConfiguration {
    /// Fetches the cluster and member IDs of a running cluster to which this member was added.
    ///
    /// - Parameter discovered: The members, when they come from discovery instead of `--initial-cluster`.
    func joinExistingCluster(
        _ discovered: InitialCluster? = nil, using client: PeerClient, hostEnvironment: HostEnvironment = .live,
        log: @escaping @Sendable (String) -> Void
    ) throws -> BootstrapCluster {
        let cluster = try discovered ?? parseInitialCluster()
        try verify(cluster, hostEnvironment)
        let urls = cluster.members.filter { $0.name != name }.flatMap(\.peerURLs).map(\.text).sorted()
        let found = try client.wait { () async -> RunningCluster? in
            for url in urls {
                do {
                    return try await client.clusterWithFormat(at: url, seconds: 10)
                } catch {
                    log("could not get cluster response from \(url): Get \"\(url)/members\": \(error)")
                }
            }
            return nil
        }
        guard let found else {
            throw StartupError.fatal(
                "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs")
        }
        return try joinExistingCluster(found, cluster, hostEnvironment)
    }

    func joinExistingCluster(
        _ running: RunningCluster, _ cluster: InitialCluster, _ hostEnvironment: HostEnvironment
    ) throws(StartupError) -> BootstrapCluster {
        guard running.members.count == cluster.members.count else {
            throw .fatal("error validating peerURLs \(running.text): member count is unequal")
        }
        var unmatched = cluster.members
        var members: [BootstrapCluster.Member] = []
        var local: RunningCluster.Member?
        for member in running.members.sorted(by: { $0.id < $1.id }) {
            let urls = member.peerURLs.compactMap { try? EndpointURL(parsing: $0[...]) }.sorted { $0.text < $1.text }
            var difference: String?
            let index = unmatched.firstIndex { candidate in
                difference = InitialCluster.difference(urls, candidate.peerURLs, resolve: hostEnvironment.resolve)
                return difference == nil
            }
            guard let index else {
                throw .fatal(
                    "error validating peerURLs \(running.text): PeerURLs: no match found for existing member "
                        + "(\(MemberIdentity.text(member.id)), [\(member.peerURLs.joined(separator: " "))]), "
                        + "last resolver error (\(difference ?? ""))")
            }
            let matched = unmatched.remove(at: index)
            if matched.name == name { local = member }
            members.append(BootstrapCluster.Member(id: member.id, name: matched.name, peerURLs: member.peerURLs))
        }
        guard let local else {
            throw .fatal("couldn't find local name \(GoFormat.quoted(name)) in the initial cluster configuration")
        }
        try Self.requireUnpublished(local)
        try running.requireSupportedFormat()
        return BootstrapCluster(clusterID: running.clusterID, localID: local.id, members: members, isJoining: true)
    }

    /// Rejects a former member whose data directory is empty: it could vote twice under its old ID. etcd allows this.
    static func requireUnpublished(_ local: RunningCluster.Member) throws(StartupError) {
        guard local.isPublished else { return }
        let id = MemberIdentity.text(local.id)
        throw .fatal(
            "member \(id) has already been bootstrapped, and its data directory is empty; "
                + "remove it, add it again, and then start it. To remove it, run: etcdctl member remove \(id)")
    }
}
