import Logging
import NIOCore
import ReplicaRuntime
import StorageFiles

/// The part of `--auto-join` in a member whose cluster is not established yet. See
/// docs/architecture/auto-join.md#bootstrapping.
struct AutoBootstrap: Sendable {
    /// The member's own state, as it enters a decision.
    struct LocalState: Sendable {
        var cluster: UInt64
        var stage: BootstrapStage
        var isLeader: Bool
        /// The names of the voters, as far as the member has applied its log.
        var voters: [String]
        /// See `ReplicaService.hasUploadedBase`.
        var hasUploaded = false
    }

    enum Decision: Equatable {
        case advance(to: BootstrapStage)
        case giveUp(reason: String)
        case wait(reason: String)
    }

    let listed: InitialMembers
    /// The request timeout. A reason to give up must hold this long, because an election in progress looks like a lost
    /// quorum.
    let timeout: Duration
    /// Whether the cluster is bootstrapped from its remote archive. If it served clients and was lost before its first upload,
    /// the next bootstrap would repeat its revisions.
    var awaitsUpload = false

    /// Blocks the main thread until the cluster is established, or the member gives it up.
    ///
    /// - Parameter onAdvance: Called with each new stage, once it is durable.
    /// - Returns: The reason to give up; nil if the cluster is established.
    /// - Throws: `CancellationError`, or a `StorageError` if a stage cannot be recorded.
    func run(
        _ replica: ReplicaService, in directory: DataDirectory, using client: PeerClient,
        onAdvance: (BootstrapStage) throws -> Void
    ) throws -> String? {
        let cluster = try replica.loop.submit { replica.status.clusterID }.wait()
        var stage = BootstrapStage(of: directory)
        var log = WaitLog("the cluster is being bootstrapped, and admits no client yet")
        var givingUpSince: ContinuousClock.Instant?
        while stage != .established {
            let answers = try client.wait { await listed.askOthers(using: client) }
            let local = try client.wait { [stage] in
                try await replica.loop.submit { LocalState(replica, stage: stage) }.get()
            }
            switch decide(local, answers) {
            case .advance(let next):
                try next.record(in: directory)
                if next == .confirmed { Failpoint.hit("auto-join.confirmed") }
                try onAdvance(next)
                stage = next
                continue
            case .giveUp(let reason):
                precondition(stage == .provisional, "auto-join: only a provisional member gives up its cluster")
                let since = givingUpSince ?? .now
                if since.duration(to: .now) >= timeout { return reason }
                givingUpSince = since
                log.report(reason)
            case .wait(let reason):
                givingUpSince = nil
                log.report(reason)
            }
            try client.wait { try await Task.sleep(for: WaitLog.pause) }
        }
        try waitForFellows(of: cluster, using: client)
        return nil
    }

    /// Lets the other members take over the last stage. Otherwise this one could acknowledge a write and die, and leave
    /// a quorum that still waits for its confirmation.
    private func waitForFellows(of cluster: UInt64, using client: PeerClient) throws {
        let end = ContinuousClock.now + timeout
        while ContinuousClock.now < end {
            let fellows = try client.wait { await listed.askOthers(using: client) }.filter {
                $0.status?.cluster == cluster
            }
            if fellows.compactMap(\.status?.stage).allSatisfy({ $0 == .established }) { return }
            try client.wait { try await Task.sleep(for: WaitLog.pause) }
        }
    }

    /// - Parameter answers: One for each other listed member.
    func decide(_ local: LocalState, _ answers: [InitialMembers.Answer]) -> Decision {
        let fellows = answers.filter { $0.status?.cluster == local.cluster }
        let stages = fellows.compactMap { $0.status?.stage }
        if let furthest = stages.max(), furthest > local.stage { return .advance(to: furthest) }
        if local.stage == .provisional, let reason = reasonToGiveUp(local, answers) { return .giveUp(reason: reason) }
        let nonVoters = listed.peerURLs.keys.filter { !local.voters.contains($0) }.sorted()
        guard nonVoters.isEmpty else {
            return .wait(reason: "no vote yet for \(Self.advice(about: nonVoters, answers))")
        }
        if local.stage == .provisional { return .advance(to: .confirmed) }
        let undecided = answers.filter { $0.status?.cluster != local.cluster || $0.status?.stage == .provisional }.map(
            \.name)
        guard undecided.isEmpty else {
            return .wait(reason: "no confirmation yet from \(Self.advice(about: undecided, answers))")
        }
        guard local.hasUploaded || !awaitsUpload else {
            return .wait(
                reason: "its timeline and a base snapshot have not reached --archive-remote; if that lasts, see the "
                    + "warnings in this log")
        }
        return .advance(to: .established)
    }

    private func reasonToGiveUp(_ local: LocalState, _ answers: [InitialMembers.Answer]) -> String? {
        let fellows = answers.filter { $0.status?.cluster == local.cluster }
        let rival = answers.first { answer in
            guard let status = answer.status, let cluster = status.cluster, let stage = status.stage else {
                return false
            }
            return cluster != local.cluster && (stage != .provisional || status.isLeader && cluster > local.cluster)
        }
        if let rival { return "\(rival.name) has another cluster, which goes on" }
        let isEmptyOrProvisional = { (status: JoinStatus) in status.cluster == nil || status.stage == .provisional }
        guard answers.allSatisfy({ $0.status.map(isEmptyOrProvisional) == true }) else { return nil }
        guard !local.isLeader, !fellows.contains(where: { $0.status?.isLeader == true }) else { return nil }
        let missing = answers.filter { $0.status?.cluster != local.cluster }.map(\.name)
        return missing.isEmpty ? nil : "it has no leader without \(missing.joined(separator: ", "))"
    }

    private static func advice(about names: [String], _ answers: [InitialMembers.Answer]) -> String {
        let silent = answers.silentMembers
        let next = silent.isEmpty ? "if that lasts, see their logs" : "no answer from \(silent); start all members"
        return "\(names.joined(separator: ", ")); \(next)"
    }
}

extension AutoBootstrap.LocalState {
    /// Called on the replica's loop.
    fileprivate init(_ replica: ReplicaService, stage: BootstrapStage) {
        let status = replica.status
        let voters = replica.members.filter { !$0.isLearner }.map(\.name)
        self.init(cluster: status.clusterID, stage: stage, isLeader: status.isLeader, voters: voters)
        hasUploaded = replica.hasUploadedBase
    }
}
