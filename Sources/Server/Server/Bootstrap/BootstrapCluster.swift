import Discovery

/// The cluster that a member with an empty data directory bootstraps or joins, and that member's ID in it.
package struct BootstrapCluster: Equatable, Sendable {
    package struct Member: Equatable, Sendable {
        package let id: UInt64
        package let name: String
        package let peerURLs: [String]
    }

    package let clusterID: UInt64
    /// The ID of this member; one of `members`.
    package let localID: UInt64
    /// Sorted by ID, which is also the order of the first log entries.
    package let members: [Member]
    /// Whether `members` belong to a running cluster to which this member was added.
    package var isJoining = false
    /// Only `--auto-join` begins in another stage.
    var stage = BootstrapStage.established
}

extension ServerConfiguration {
    /// Computes the initial cluster from the flags. Call only when the data directory holds no member.
    ///
    /// - Throws: `StartupError` when the bootstrap flags are invalid.
    package func bootstrapCluster(hostEnvironment: HostEnvironment = .live) throws(StartupError) -> BootstrapCluster {
        try bootstrapCluster(parseInitialCluster(), hostEnvironment: hostEnvironment)
    }

    /// Parses `--initial-cluster`.
    func parseInitialCluster() throws(StartupError) -> InitialCluster {
        do { return try InitialCluster(parsing: initialCluster) } catch { throw .fatal(error.text) }
    }

    /// Checks that `cluster` agrees with this member's name and advertised peer URLs.
    func verify(_ cluster: InitialCluster, _ hostEnvironment: HostEnvironment) throws(StartupError) {
        do {
            try cluster.verify(
                name: name,
                advertised: initialClusterState == .new || joinsAutomatically ? initialAdvertisePeerURLs : nil,
                resolve: hostEnvironment.resolve)
        } catch {
            throw .fatal(error.text)
        }
    }

    /// Runs the bootstrap checks that need no contact with other members.
    func verifyBootstrapFlags(hostEnvironment: HostEnvironment) throws(StartupError) {
        try verifyAutoJoinFlags()
        guard discovery.url.isEmpty || initialClusterState == .new else {
            throw .fatal("discovery URL should not be set when joining existing initial cluster")
        }
        guard discovery.v3 == nil || initialClusterState == .new else {
            throw .fatal(
                "--discovery-token only bootstraps a new cluster; to join an existing one, use --initial-cluster")
        }
        // With DNS discovery, the members are not known until the SRV lookup.
        guard discovery.domain.isEmpty else { return }
        _ = try bootstrapCluster(hostEnvironment: hostEnvironment)
    }

    func verifyAutoJoinFlags() throws(StartupError) {
        guard initialRestore.isEmpty || joinsAutomatically && walDirectory == nil else {
            throw .fatal("--initial-restore needs --auto-join, and no --wal-dir; otherwise, use etcliteutl restore")
        }
        guard rootPasswordFile.isEmpty || joinsAutomatically else {
            throw .fatal("--initial-root-password-file needs --auto-join; otherwise, use etclitectl auth enable")
        }
        guard !joinsAutomatically || discovery.token == nil && discovery.domain.isEmpty && joinPeers.isEmpty else {
            throw .fatal(
                "--auto-join must know all members; name them in --initial-cluster, without discovery or -peers")
        }
    }

    func bootstrapCluster(_ cluster: InitialCluster, hostEnvironment: HostEnvironment = .live) throws(StartupError)
        -> BootstrapCluster
    {
        try verify(cluster, hostEnvironment)
        var members = cluster.members.map { member in
            let urls = member.peerURLs.map(\.text)
            return BootstrapCluster.Member(
                id: MemberIdentity.member(peerURLs: urls, clusterName: clusterName), name: member.name,
                peerURLs: urls)
        }
        members.sort { $0.id < $1.id }
        guard let local = members.first(where: { $0.name == name }), !members.contains(where: { $0.id == 0 }),
            Set(members.map(\.id)).count == members.count
        else {
            throw .fatal("two members have the same ID; choose another --initial-cluster-token")
        }
        return BootstrapCluster(
            clusterID: MemberIdentity.cluster(members: members.map(\.id)), localID: local.id, members: members)
    }
}
