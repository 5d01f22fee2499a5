import ClientAPI
import NIOConcurrencyHelpers
import NIOCore
import ReplicaCore
import ReplicaRuntime

/// Checks with a quorum of the initial members that this member may bootstrap, before it creates a Raft log.
///
/// A former member that lost its data directory looks like a new one, but must not vote again under its old ID. The
/// other members recognise it by its published client URLs. So an initial member waits until enough others have
/// responded to form a majority with it. Without them there could be no leader anyway.
///
/// A member that cannot be dialed cannot respond. So each also tells the others that it waits, which is all that it
/// would respond.
struct BootstrapQuorum: Sendable {
    let bootstrap: BootstrapCluster
    let client: PeerClient
    let log: @Sendable (String) -> Void
    /// The other members that have said that they wait.
    private let waiting = NIOLockedValueBox(Set<UInt64>())
    /// The outcome of the latest query of each other member.
    private let answers = NIOLockedValueBox([UInt64: Answer]())

    private enum Answer {
        case cluster(RunningCluster, url: String)
        /// The error at each URL.
        case failed(String, at: ContinuousClock.Instant)

        /// Whether the member has responded, or has had its chance since then.
        func isSettled(since time: ContinuousClock.Instant) -> Bool {
            if case .failed(_, let failure) = self { failure >= time } else { true }
        }
    }

    /// The time for which a quorum waits for the answers of the remaining members, which may forbid bootstrapping.
    /// That is a second with the default election timeout.
    private var grace: Duration { .seconds(client.timeoutSeconds) / 3 }

    /// The number of other members that must have responded.
    var requiredResponses: Int { bootstrap.members.count / 2 }

    private var others: [BootstrapCluster.Member] { bootstrap.members.filter { $0.id != bootstrap.localID } }

    /// Blocks until the cluster may be bootstrapped.
    ///
    /// - Throws: `StartupError` when a response forbids bootstrapping; `CancellationError`.
    func waitForQuorum() throws {
        // Each member is polled alone, so that one whose packets are dropped does not delay the queries of the others.
        let polls = others.map { member in Task { try await poll(member) } }
        defer { for task in polls { task.cancel() } }
        let start = ContinuousClock.now
        var nextReport = start + grace
        var quorumSince: ContinuousClock.Instant?
        while true {
            try client.pause(milliseconds: 20)
            let latest = answers.withLockedValue { $0 }
            let now = ContinuousClock.now
            let (responses, silent) = classify(latest)
            let logsStatus = now >= nextReport
            if logsStatus { nextReport = now + min(now - start, .seconds(20)) }
            quorumSince = try hasQuorum(responses, silent: silent, logsStatus: logsStatus) ? quorumSince ?? now : nil
            guard let since = quorumSince else { continue }
            if now >= since + grace || others.allSatisfy({ latest[$0.id]?.isSettled(since: since) == true }) { return }
        }
    }

    private func classify(_ latest: [UInt64: Answer]) -> (
        responses: [(url: String, cluster: RunningCluster)], silent: [String]
    ) {
        let waiting = waiting.withLockedValue { $0 }
        var responses: [(url: String, cluster: RunningCluster)] = []
        var silent: [String] = []
        for member in others {
            if case .cluster(let cluster, let url)? = latest[member.id] {
                responses.append((url, cluster))
            } else if waiting.contains(member.id), let url = member.peerURLs.first {
                responses.append((url, RunningCluster(clusterID: bootstrap.clusterID, members: [])))
            } else if case .failed(let errors, _)? = latest[member.id] {
                silent.append("\(member.name) (\(errors))")
            } else {
                silent.append(
                    "\(member.name) (\(member.peerURLs.joined(separator: ",")): the first request is under way)")
            }
        }
        return (responses, silent)
    }

    /// Validates the responses and returns whether they form a quorum.
    ///
    /// - Parameter silent: The members without a response, each with the reason.
    func hasQuorum(
        _ responses: [(url: String, cluster: RunningCluster)], silent: [String] = [], logsStatus: Bool
    ) throws(StartupError) -> Bool {
        var matching = 0
        for (url, cluster) in responses {
            guard cluster.clusterID == bootstrap.clusterID else {
                // The address may still belong to a cluster that is being replaced member by member.
                if logsStatus {
                    log(
                        "the member at \(url) belongs to cluster \(MemberIdentity.text(cluster.clusterID)), not "
                            + "\(MemberIdentity.text(bootstrap.clusterID)); to bootstrap a cluster with it, use the same "
                            + "--initial-cluster and --initial-cluster-token; to join its cluster, add this member there and "
                            + "use --initial-cluster-state existing; if that cluster was restored, restore this host too"
                    )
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
            let reasons =
                "; no answer from \(silent.joined(separator: ", ")). Start them; if they run, check their --listen-peer-urls, "
                + "the firewall and the peer certificates"
            log(
                "waiting for a majority of the \(bootstrap.members.count) members of the new cluster\(silent.isEmpty ? "" : reasons)"
            )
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

    /// Runs until its task is cancelled.
    private func poll(_ member: BootstrapCluster.Member) async throws {
        let start = ContinuousClock.now
        while true {
            let answer = await query(member)
            answers.withLockedValue { $0[member.id] = answer }
            // Poll fast at first, because members usually start together and clients are waiting; then back off.
            try await Task.sleep(for: .milliseconds(ContinuousClock.now < start + .seconds(2) ? 20 : 250))
        }
    }

    private func query(_ member: BootstrapCluster.Member) async -> Answer {
        var errors: [String] = []
        for url in member.peerURLs {
            do {
                var cluster = try await client.cluster(at: url)
                cluster.isImported = try await client.importVote(at: url) != nil
                if !cluster.isBootstrapped { _ = try await client.get(waitingPath(of: bootstrap.localID), at: url) }
                return .cluster(cluster, url: url)
            } catch {
                errors.append("\(url): \(error)")
            }
        }
        return .failed(errors.joined(separator: "; "), at: .now)
    }

    private func waitingPath(of member: UInt64) -> String {
        "/etclite/bootstrap/\(MemberIdentity.text(bootstrap.clusterID))/\(MemberIdentity.text(member))"
    }

    /// The handler of the peer port during the wait. It lists the initial members without client URLs, and records
    /// which of them wait too.
    func makeHandler(_ configuration: ClientAPIConfiguration) -> PortHandler {
        let members = bootstrap.members.map {
            MemberRecord(id: $0.id, name: $0.name, peerURLs: $0.peerURLs, clientURLs: [])
        }
        let next = PeerHandler(configuration: configuration) {
            PeerPortInfo(
                clusterID: bootstrap.clusterID, clusterVersion: "", members: members, now: WallClock.systemTime)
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
