import HTTPTransport
import Logging
import Members
import NIOConcurrencyHelpers
import StorageFiles

/// The part of `--auto-join` in a member whose data directory is empty. See docs/architecture/auto-join.md.
struct JoiningMember: Sendable {
    enum Decision: Equatable {
        case bootstrap
        case ask(leaderURL: String)
        case wait(reason: String)
    }

    let flags: JoinFlags
    /// As advertised.
    var peerURLs: [String] = []
    /// The time without a call, on a port that the others can reach, that shows that no member counts on this one.
    var listeningTime: Duration = .zero
    let calls = PeerCalls()
    /// A directory in `former-members` whose cluster may have admitted clients. It can be the last copy of their writes.
    let formerData = NIOLockedValueBox<String?>(nil)
    private let attempt = NIOLockedValueBox<UInt64?>(nil)
    /// The time from which calls for this member reach it; in the future while they do not.
    private let listeningSince = NIOLockedValueBox(ContinuousClock.now + JoiningMember.maxAddressDelay)

    /// Twice the time for which the DNS of Kubernetes caches an answer. On some networks a host never reaches its own
    /// address.
    private static let maxAddressDelay = Duration.seconds(Failpoint.limit("ETCLITE_OWN_ADDRESS_SECONDS", otherwise: 60))

    private var listed: InitialMembers { flags.listed }
    private var restorePath: String { flags.restorePath }
    private var name: String { listed.own.name }

    var status: JoinStatus {
        JoinStatus(
            sender: listed.own, initialCluster: listed.items, attempt: attempt.withLockedValue { $0 },
            restores: !restorePath.isEmpty, remote: flags.remote, hasRootPassword: flags.hasRootPassword,
            hasFormerData: formerData.withLockedValue { $0 != nil })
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

    /// Blocks for one round of questions.
    ///
    /// - Throws: `CancellationError`.
    func askOthersAndDecide(using client: PeerClient) throws -> Decision {
        let (answers, echo) = try client.wait {
            async let echo = listed.ask(name, using: client)
            return await (listed.askOthers(using: client), echo)
        }
        if echo.status != nil { listeningSince.withLockedValue { $0 = min($0, .now) } }
        let decision = decide(answers)
        guard decision == .bootstrap, let obstacle = obstacleToBootstrap(echo: echo) else { return decision }
        return .wait(reason: obstacle)
    }

    /// - Parameter answers: One for each other member.
    func decide(_ answers: [InitialMembers.Answer]) -> Decision {
        precondition(answers.count == listed.peerURLs.count - 1, "auto-join: every other member is asked")
        let holders = answers.filter { $0.status?.cluster != nil }
        let names = holders.map(\.name).joined(separator: ", ")
        guard Set(holders.map(\.status?.cluster)).count <= 1 else {
            return .wait(
                reason: "\(names) are not of one cluster; correct --initial-cluster, or stop those that do not belong")
        }
        if let leader = holders.first(where: { $0.status?.isLeader == true }) { return .ask(leaderURL: leader.url) }
        let silent = answers.silentMembers
        let advice = "If a majority has lost its data, see docs/runbooks/lost-quorum.md"
        if silent.isEmpty, !holders.isEmpty, holders.allSatisfy({ $0.status?.stage == .provisional }) {
            return .wait(reason: "the new cluster of \(names) has no leader; it starts again if it has lost its quorum")
        }
        guard holders.isEmpty else {
            let missing = silent.isEmpty ? "" : "; no answer from \(silent)"
            return .wait(
                reason: "the cluster of \(names) has no quorum, or its leader cannot be asked\(missing). "
                    + "Check that --initial-cluster names the leader. "
                    + "If you have just run `member add` for this member, start it once without --auto-join. \(advice)")
        }
        guard silent.isEmpty else {
            return .wait(
                reason: "no answer from \(silent), which may have the cluster's data; start all members. \(advice)")
        }
        guard flags.mayBootstrap else {
            return .wait(reason: "all members are empty; restore one from a backup, or use --initial-cluster-state new")
        }
        if let other = answers.first(where: {
            $0.status?.attempt != nil || $0.status?.initialCluster != status.initialCluster
        }) {
            return .wait(
                reason:
                    "\(other.name) is joining a cluster, or has another --initial-cluster; start all with the same one")
        }
        let founder = listed.peerURLs.keys.min() ?? name
        guard founder == name else {
            return .wait(reason: "all members are empty, so \(founder) bootstraps the cluster; see its log")
        }
        if restorePath.isEmpty, let other = answers.first(where: { $0.status?.restores == true }) {
            return .wait(
                reason:
                    "\(other.name) has --initial-restore, but this member bootstraps the cluster; set that flag here")
        }
        // Such a member would admit clients before the archive has the new timeline.
        if let remote = flags.remote, let other = answers.first(where: { $0.status?.remote != remote }) {
            return .wait(
                reason: "\(other.name) does not restore from \(remote); give all members the same --archive-remote and "
                    + "--initial-restore")
        }
        if !flags.hasRootPassword, let other = answers.first(where: { $0.status?.hasRootPassword == true }) {
            return .wait(
                reason: "\(other.name) has --initial-root-password-file, but this member bootstraps the cluster; "
                    + "set that flag here")
        }
        let holder = answers.first { $0.status?.hasFormerData == true }.map { "former-members of \($0.name)" }
        if restorePath.isEmpty, let former = formerData.withLockedValue({ $0 }) ?? holder {
            return .wait(
                reason: "all members are empty, but \(former) has the data of an earlier one, which an empty cluster "
                    + "would lack; attach the members' volumes again, or recover from that directory (see "
                    + "docs/runbooks/lost-quorum.md). To start empty, move it out of the data directory")
        }
        return .bootstrap
    }

    /// The reason to wait although all listed members are empty.
    ///
    /// - Parameter echo: The answer at this member's own peer URL.
    private func obstacleToBootstrap(echo: InitialMembers.Answer) -> String? {
        let listeningSince = listeningSince.withLockedValue { $0 }
        if echo.status?.cluster != nil { return "a member with data answers at \(echo.url); stop one of the two" }
        if let call = calls.latest, call.time.duration(to: .now) < listeningTime {
            return
                "a member with data, at \(call.host), keeps calling this peer port. Add all members of its cluster to "
                + "--initial-cluster. If that cluster is another one, or is to be given up, stop that member"
        }
        if listeningSince > .now {
            return
                "no other member could call it at \(echo.url) (\(echo.failure)); if that lasts, check --initial-cluster"
        }
        if listeningSince.duration(to: .now) < listeningTime {
            return "it listens for calls from members that are not listed"
        }
        guard restorePath.isEmpty || flags.remote != nil || FileOperations.exists(restorePath) else {
            if restorePath.prefix(while: { $0 != "/" }).contains(":") {
                return "--initial-restore names no file; for a remote, give it exactly the value of --archive-remote"
            }
            return "\(restorePath) does not exist yet; copy the backup beside it, and then rename it"
        }
        return nil
    }

    /// A cluster of this member alone, with random IDs. Call it only after the decision `bootstrap`.
    func makeNewCluster() -> BootstrapCluster {
        Logger(label: "auto-join").notice(
            "all members of --initial-cluster are empty, so this one bootstraps a new cluster")
        let own = BootstrapCluster.Member(id: .random(in: 1 ... .max), name: name, peerURLs: peerURLs)
        return BootstrapCluster(
            clusterID: .random(in: 1 ... .max), localID: own.id, members: [own], stage: .provisional)
    }

    /// - Parameter url: The peer URL of the leader.
    func requestAdmission(from url: String, using client: PeerClient) throws -> BootstrapCluster {
        let request = JoinRequest(
            name: name, token: listed.own.token, peerURLs: peerURLs, attempt: .random(in: .min ... .max),
            format: FormatVersion.latest)
        // After a success it stays set, so that this member no longer counts as empty.
        attempt.withLockedValue { $0 = request.attempt }
        do {
            let grant = try client.wait { try await client.requestAdmission(request, at: url) }
            let members = grant.members.sorted { $0.id < $1.id }.map {
                BootstrapCluster.Member(
                    id: $0.id, name: $0.id == grant.member ? name : $0.name ?? "", peerURLs: $0.peerURLs)
            }
            return BootstrapCluster(
                clusterID: grant.cluster, localID: grant.member, members: members, isJoining: true,
                stage: grant.stage)
        } catch {
            attempt.withLockedValue { $0 = nil }
            throw error
        }
    }
}

extension JoiningMember {
    init(_ configuration: ServerConfiguration) throws(StartupError) {
        try configuration.verify(configuration.parseInitialCluster(), .live)
        // A member calls again within a second if the port was closed, and within two if it got no answer.
        let listeningTime = Duration.milliseconds(max(1000, configuration.electionMilliseconds)) * 2.5
        self.init(
            flags: JoinFlags(configuration), peerURLs: configuration.initialAdvertisePeerURLs.map(\.text),
            listeningTime: listeningTime)
    }
}

extension JoinFlags {
    init(_ configuration: ServerConfiguration) {
        self.init(
            listed: InitialMembers(configuration), mayBootstrap: configuration.initialClusterState == .new,
            restorePath: configuration.initialRestore,
            remote: configuration.history.restoresAutomatically ? configuration.initialRestore : nil,
            hasRootPassword: !configuration.rootPasswordFile.isEmpty)
    }
}
