import Discovery
import HTTPTransport
import Members
import NIOConcurrencyHelpers
import StorageFiles

/// The part of `--auto-join` in a member whose data directory is empty. See docs/architecture/auto-join.md.
struct Newcomer: Sendable {
    /// The response of one of the other members.
    struct Answer: Sendable {
        let name: String
        var url = ""
        var status: JoinStatus?
        /// The error, if there is no status.
        var failure = ""
    }

    enum Decision: Equatable {
        case found
        case ask(leaderURL: String)
        case wait(reason: String)
    }

    let name: String
    /// The peer URLs of all members of `--initial-cluster`, by name.
    let members: [String: [String]]
    /// As advertised.
    let peerURLs: [String]
    let mayFound: Bool
    /// `--initial-restore`; empty for none.
    let restorePath: String
    private let attempt = NIOLockedValueBox<UInt64?>(nil)

    private static let pauseMilliseconds = 250
    private static let roundsBetweenReports = 60

    var status: JoinStatus {
        let list = members.flatMap { name, urls in urls.map { "\(name)=\($0)" } }
        return JoinStatus(initialCluster: list.sorted(), attempt: attempt.withLockedValue { $0 }, restores: !restorePath.isEmpty)
    }

    /// The handler of the peer port until the replica exists.
    func makeHandler() -> PortHandler {
        PortHandler { request, exchange in
            guard request.verb == .get, request.target == JoinStatus.path else {
                return exchange.respond(.serviceUnavailable, nil)
            }
            exchange.respond(encoding: status)
        }
    }

    /// Blocks until a cluster has admitted this member, or it may found one.
    ///
    /// - Throws: `CancellationError`.
    func waitForCluster(using client: PeerClient, log: (String) -> Void) throws -> BootstrapCluster {
        var reported = ""
        var round = 0
        while true {
            let reason: String
            switch decide(try client.wait { await askOthers(using: client) }) {
            case .found where !restorePath.isEmpty && !FileOperations.exists(restorePath):
                reason = "\(restorePath) does not exist yet; copy the backup beside it, and then rename it"
            case .found:
                log("all members of --initial-cluster are empty, so this one founds a new cluster")
                let own = BootstrapCluster.Member(id: .random(in: 1 ... .max), name: name, peerURLs: peerURLs)
                return BootstrapCluster(clusterID: .random(in: 1 ... .max), localID: own.id, members: [own])
            case .ask(let url):
                do { return try join(through: url, using: client) } catch let error where !(error is CancellationError) {
                    reason = "the leader at \(url) has not admitted it: \(error)"
                }
            case .wait(let text): reason = text
            }
            if reason != reported || round % Self.roundsBetweenReports == 0 { log("this member is empty, and waits: \(reason)") }
            reported = reason
            round += 1
            try client.pause(milliseconds: Self.pauseMilliseconds)
        }
    }

    /// - Parameter answers: One for each other member.
    func decide(_ answers: [Answer]) -> Decision {
        precondition(answers.count == members.count - 1, "auto-join: every other member is asked")
        let holders = answers.filter { $0.status?.cluster != nil }
        let names = holders.map(\.name).joined(separator: ", ")
        guard Set(holders.map(\.status?.cluster)).count <= 1 else {
            return .wait(reason: "\(names) are not of one cluster; correct --initial-cluster, or stop those that do not belong")
        }
        if let leader = holders.first(where: { $0.status?.isLeader == true }) { return .ask(leaderURL: leader.url) }
        let silent = answers.filter { $0.status == nil }.map { "\($0.name) (\($0.failure))" }.joined(separator: ", ")
        let advice = "If a majority has lost its data, see docs/runbooks/lost-quorum.md"
        guard holders.isEmpty else {
            let missing = silent.isEmpty ? "" : "; no answer from \(silent)"
            return .wait(
                reason: "the cluster of \(names) has no quorum, or its leader cannot be asked\(missing). "
                    + "Check that --initial-cluster names the leader. "
                    + "If you have just run `member add` for this member, start it once without --auto-join. \(advice)")
        }
        guard silent.isEmpty else {
            return .wait(reason: "no answer from \(silent), which may have the cluster's data; start all members. \(advice)")
        }
        guard mayFound else {
            return .wait(reason: "all members are empty; restore one from a backup, or use --initial-cluster-state new")
        }
        if let other = answers.first(where: { $0.status?.attempt != nil || $0.status?.initialCluster != status.initialCluster }) {
            return .wait(
                reason: "\(other.name) is joining a cluster, or has another --initial-cluster; start all with the same one")
        }
        let founder = members.keys.min() ?? name
        guard founder == name else {
            return .wait(reason: "all members are empty, so \(founder) founds the cluster; see its log")
        }
        if restorePath.isEmpty, let other = answers.first(where: { $0.status?.restores == true }) {
            return .wait(reason: "\(other.name) has --initial-restore, but this member founds the cluster; set that flag here")
        }
        return .found
    }

    private func askOthers(using client: PeerClient) async -> [Answer] {
        await PeerClient.responses(of: members.keys.filter { $0 != name }) { other in
            var answer = Answer(name: other)
            for url in members[other, default: []] where answer.status == nil {
                answer.url = url
                do { answer.status = try await client.joinStatus(at: url) } catch { answer.failure = "\(error)" }
            }
            return answer
        }.sorted { $0.name < $1.name }
    }

    private func join(through url: String, using client: PeerClient) throws -> BootstrapCluster {
        let request = JoinRequest(
            name: name, peerURLs: peerURLs, attempt: .random(in: .min ... .max), format: FormatVersion.latest)
        // After a success it stays set, so that this member no longer counts as empty.
        attempt.withLockedValue { $0 = request.attempt }
        do {
            let grant = try client.wait { try await client.requestAdmission(request, at: url) }
            let members = grant.members.sorted { $0.id < $1.id }.map {
                BootstrapCluster.Member(id: $0.id, name: $0.id == grant.member ? name : $0.name ?? "", peerURLs: $0.peerURLs)
            }
            return BootstrapCluster(clusterID: grant.cluster, localID: grant.member, members: members, isJoining: true)
        } catch {
            attempt.withLockedValue { $0 = nil }
            throw error
        }
    }
}

extension Newcomer {
    init(_ configuration: ServerConfiguration) throws(StartupError) {
        let cluster = try configuration.parseInitialCluster()
        try configuration.verify(cluster, .live)
        self.init(
            name: configuration.name, members: Dictionary(cluster.members.map { ($0.name, $0.peerURLs.map(\.text)) }) { $0 + $1 },
            peerURLs: configuration.initialAdvertisePeerURLs.map(\.text), mayFound: configuration.initialClusterState == .new,
            restorePath: configuration.initialRestore)
    }
}
