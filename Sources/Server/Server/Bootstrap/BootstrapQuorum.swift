import ClientAPI
import NIOConcurrencyHelpers
import NIOCore
import ReplicaCore
import ReplicaRuntime

/// Checks with a quorum of the initial members that this member may bootstrap, before it creates a Raft log.
///
/// A former member that lost its data directory looks like a new one, but must not vote again under its old ID. The other members
/// recognise it by its published client URLs. So an initial member waits until enough others have responded to form a majority
/// with it. Without them there could be no leader anyway.
///
/// A member that cannot be dialed cannot respond. So each also tells the others that it waits, which is all that it would respond.
struct BootstrapQuorum: Sendable {
    let bootstrap: BootstrapCluster
    let client: PeerClient
    let log: @Sendable (String) -> Void
    /// The other members that have said that they wait.
    private let waiting = NIOLockedValueBox(Set<UInt64>())

    /// The number of other members that must have responded.
    var requiredResponses: Int { bootstrap.members.count / 2 }

    private var others: [BootstrapCluster.Member] { bootstrap.members.filter { $0.id != bootstrap.localID } }

    /// Blocks until the cluster may be bootstrapped.
    ///
    /// - Throws: `StartupError` when a response forbids bootstrapping; `CancellationError`.
    func waitForQuorum() throws {
        var round = 0
        while try !hasQuorum(client.wait { await queryOtherMembers() }, logsStatus: round % 100 == 0) {
            round += 1
            // Poll fast at first, because members usually start together and clients are waiting; then back off.
            try client.pause(milliseconds: round < 100 ? 20 : 250)
        }
    }

    /// Validates the responses and returns whether they form a quorum.
    func hasQuorum(_ responses: [(url: String, cluster: RunningCluster)], logsStatus: Bool) throws(StartupError) -> Bool {
        var matching = 0
        for (url, cluster) in responses {
            guard cluster.clusterID == bootstrap.clusterID else {
                // The address may still belong to a cluster that is being replaced member by member.
                if logsStatus {
                    log(
                        "the member at \(url) belongs to cluster \(MemberIdentity.text(cluster.clusterID)), not "
                            + "\(MemberIdentity.text(bootstrap.clusterID)); to bootstrap a cluster with it, use the same "
                            + "--initial-cluster and --initial-cluster-token; to join its cluster, add this member there and "
                            + "use --initial-cluster-state existing")
                }
                continue
            }
            try requireUnpublished(in: cluster, at: url)
            // With its first entries, this member could win the vote of one that still waits for the imported state.
            guard !cluster.isImported else {
                throw .fatal(
                    "the member at \(url) was imported from etcd, but this data directory is empty; start with etcd's --data-dir "
                        + "and --import-etcd. If that data is lost, start with --initial-cluster-state existing")
            }
            matching += 1
        }
        if logsStatus, matching < requiredResponses {
            log("waiting for a majority of the \(bootstrap.members.count) members of the new cluster")
        }
        return matching >= requiredResponses
    }

    private func requireUnpublished(in cluster: RunningCluster, at url: String) throws(StartupError) {
        let id = MemberIdentity.text(bootstrap.localID)
        guard let localMember = cluster.members.first(where: { $0.id == bootstrap.localID }) else {
            // All initial members are in the member list from the start.
            guard cluster.isBootstrapped else { return }
            throw .fatal(
                "member \(id) was removed from the cluster according to the member at \(url); to rejoin under a new ID, add this member "
                    + "there and use --initial-cluster-state existing")
        }
        if localMember.isPublished {
            throw .fatal(NextStep.removeMember(id).appended(to: "member \(id) has already been bootstrapped"))
        }
    }

    /// The responses of the members that reply within one second.
    private func queryOtherMembers() async -> [(url: String, cluster: RunningCluster)] {
        await PeerClient.responses(of: others) { await query(of: $0) }.sorted { $0.url < $1.url }
    }

    private func query(of member: BootstrapCluster.Member) async -> (url: String, cluster: RunningCluster)? {
        for url in member.peerURLs {
            guard var cluster = try? await client.cluster(at: url, seconds: 1) else { continue }
            do {
                cluster.isImported = try await client.importVote(at: url, seconds: 1) != nil
                if !cluster.isBootstrapped { _ = try await client.get(waitingPath(of: bootstrap.localID), at: url, 1) }
            } catch { continue }
            return (url, cluster)
        }
        guard waiting.withLockedValue({ $0.contains(member.id) }), let url = member.peerURLs.first else { return nil }
        return (url, RunningCluster(clusterID: bootstrap.clusterID, members: []))
    }

    private func waitingPath(of member: UInt64) -> String {
        "/etclite/bootstrap/\(MemberIdentity.text(bootstrap.clusterID))/\(MemberIdentity.text(member))"
    }

    /// The handler of the peer port during the wait. It lists the initial members without client URLs, and records which of them
    /// wait too.
    func makeHandler(_ configuration: ClientAPIConfiguration) -> PortHandler {
        let members = bootstrap.members.map { MemberRecord(id: $0.id, name: $0.name, peerURLs: $0.peerURLs, clientURLs: []) }
        let next = PeerHandler(configuration: configuration) {
            PeerPortInfo(clusterID: bootstrap.clusterID, clusterVersion: "", members: members, now: WallClock.systemTime)
        }
        return PortHandler { request, exchange in
            guard let member = others.first(where: { waitingPath(of: $0.id) == request.target }) else {
                return next.respond(to: request, on: exchange)
            }
            waiting.withLockedValue { _ = $0.insert(member.id) }
            exchange.respond(.ok, nil)
        }
    }
}
