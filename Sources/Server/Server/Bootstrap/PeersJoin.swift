import GoCompat
import HTTPTransport

/// Joins a cluster through `-peers`, as in etcd 0.4.6: the new member asks the listed peers to add it, and then starts.
///
/// Unlike 0.4.6, it never takes over the ID of a member with the same name. A process with an empty data directory is a
/// new member, and the old one must be removed first.
struct PeersJoin: Sendable {
    let name: String
    /// This member's peer URLs.
    let peerURLs: [String]
    /// The peer URLs to contact, in the order given, without this member's own.
    let peers: [String]
    let client: PeerClient
    let log: @Sendable (String) -> Void

    /// The number of rounds without any response after which joining fails.
    static let maxSilentRounds = 3
    /// The number of rejected rounds after which joining fails. The strict reconfiguration check rejects while another
    /// member is joining.
    static let maxRejectedRounds = 120

    enum JoinResult: Equatable, Sendable {
        case noResponse
        case rejected(String)
        case joined(BootstrapCluster, via: String)
    }

    /// - Throws: `StartupError`; `CancellationError`.
    func join() throws -> BootstrapCluster {
        var silent = 0
        var rejected = 0
        while true {
            switch try client.wait(for: { [rejected] in try await tryAllPeers(isFirst: rejected == 0) }) {
            case .joined(let bootstrap, let peer):
                log("\(name) joined the cluster via peer \(peer)")
                return bootstrap
            case .noResponse:
                silent += 1
                guard silent < Self.maxSilentRounds else {
                    throw StartupError.fatal(
                        "fail joining the cluster via given peers after \(Self.maxSilentRounds) retries")
                }
                try client.pause(milliseconds: 2500)
            case .rejected(let reason):
                rejected += 1
                guard rejected < Self.maxRejectedRounds else {
                    throw StartupError.fatal("fail joining the cluster via given peers: \(reason)")
                }
                if rejected == 1 { log("the cluster rejected this member, trying again: \(reason)") }
                try client.pause(milliseconds: 250)
            }
        }
    }

    private func tryAllPeers(isFirst: Bool) async throws -> JoinResult {
        var result = JoinResult.noResponse
        for peer in peers {
            do {
                let cluster = try await client.clusterWithFormat(at: peer, seconds: 5)
                let attempt = try await join(cluster, via: peer, isFirst: isFirst)
                if case .joined = attempt { return attempt }
                result = attempt
            } catch let failure as StartupError {
                throw failure
            } catch {
                log("Error from \(peer): \(error)")
            }
        }
        return result
    }

    private func join(_ cluster: RunningCluster, via peer: String, isFirst: Bool) async throws -> JoinResult {
        try cluster.requireSupportedFormat()
        if let known = try membership(in: cluster) { return .joined(known, via: peer) }
        let clientURLs = cluster.members.flatMap { $0.clientURLs ?? [] }
        guard !clientURLs.isEmpty else { return .rejected("the cluster of \(peer) has no leader yet") }
        if isFirst { log("Send Join Request to \(peer)") }
        var reason = ""
        for clientURL in clientURLs {
            do {
                reason = try await requestAddition(at: clientURL)
                guard reason.isEmpty else { continue }
                // The member that handled the request has applied the change; `peer` may lag briefly.
                for _ in 0..<100 {
                    if let known = try membership(in: await client.cluster(at: peer, seconds: 5)) {
                        return .joined(known, via: peer)
                    }
                    try await Task.sleep(for: .milliseconds(50))
                }
                return .rejected("\(peer) does not list this member, although \(clientURL) has added it")
            } catch let failure as StartupError {
                throw failure
            } catch {
                reason = "\(clientURL): \(error)"
            }
        }
        return .rejected(reason)
    }

    /// This member's view of `cluster` if it has been added; nil if the cluster does not list it.
    func membership(in cluster: RunningCluster) throws(StartupError) -> BootstrapCluster? {
        guard let own = cluster.members.first(where: { InitialMembers.overlap($0.peerURLs, peerURLs) }) else {
            guard let namesake = cluster.members.first(where: { $0.name == name }) else { return nil }
            let id = MemberIdentity.text(namesake.id)
            throw .fatal(
                "the cluster has a member named \(GoFormat.quoted(name)) at \(namesake.peerURLs.joined(separator: ",")); choose another "
                    + "-name, or remove that one with 'etcdctl member remove \(id)' first")
        }
        if let other = own.name, other != name {
            throw .fatal("\(own.peerURLs.joined(separator: ",")) belongs to the member named \(GoFormat.quoted(other))")
        }
        try ServerConfiguration.requireUnpublished(own)
        let members = cluster.members.sorted { $0.id < $1.id }.map { member in
            BootstrapCluster.Member(
                id: member.id, name: member.id == own.id ? name : member.name ?? "", peerURLs: member.peerURLs)
        }
        return BootstrapCluster(clusterID: cluster.clusterID, localID: own.id, members: members, isJoining: true)
    }

    /// Sends the member-add request. Returns the reason for a rejection, or an empty string on success.
    private func requestAddition(at clientURL: String) async throws -> String {
        struct MemberAddBody: Encodable {
            let peerURLs: [String]
            /// Tells the strict reconfiguration check that this member is already starting, so it cannot stay down.
            let starting = true
        }
        let headers: HTTPClientHeaders = ["Content-Type": "application/json"]
        let response = try await client.post(
            MemberAddBody(peerURLs: peerURLs), to: "/v2/members", at: clientURL, headers: headers, extraSeconds: 7)
        if response.status == 201 { return "" }
        struct MemberAddErrorBody: Decodable { let message: String }
        let message = try? CheckedJSON.decode(MemberAddErrorBody.self, from: response.body).message
        return message ?? "status \(response.status)"
    }
}
