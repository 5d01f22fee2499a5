import Codec
import NIOCore
import Raft
import ReplicaCore
import Storage

/// Membership changes, and publishing this member to the cluster.
extension ReplicaService {
    package func change(_ change: MemberChange, completion: @escaping (MemberChangeResult) -> Void) {
        loop.assertInEventLoop()
        let version = auth.version
        let proceed = { [self] in confirmAuthorization(version: version, completion) { [self] in propose(change, completion) } }
        performUpdate {
            if configuration.isStrict {
                runStrictCheck(change, attemptsLeft: Self.maxCheckAttempts, completion, then: proceed)
            } else {
                proceed()
            }
        }
    }

    /// Proceeds once a ReadIndex round has shown that the users and roles that authorised a change are current. A membership
    /// entry names no user, so apply cannot check it. This runs after the strict check, which rejects quickly without a quorum.
    func confirmAuthorization(
        version: UInt64, _ completion: @escaping (MemberChangeResult) -> Void, then proceed: @escaping () -> Void
    ) {
        if let reason = diskState.writeRejection() { return deferCallback(.other { completion(.unavailable(reason)) }) }
        waitForReadIndex { [self] failure in
            performUpdate {
                if let failure { return deferCallback(.other { completion(.unavailable(failure)) }) }
                if auth.version == version { return proceed() }
                reject("etcdserver: users or roles changed while the request waited; send it again", completion)
            }
        }
    }

    /// Runs the strict reconfiguration check, retrying briefly where etcd rejects at once. The other members learn that a new
    /// member has started and connected slightly later than a client that waits for it, so back-to-back changes would otherwise
    /// fail occasionally.
    private func runStrictCheck(
        _ change: MemberChange, attemptsLeft: Int, _ completion: @escaping (MemberChangeResult) -> Void,
        then proceed: @escaping () -> Void
    ) {
        let reason = membership.rejectionReason(
            of: change, raftConfiguration: machine.core.configuration, connections: connections)
        guard !diskState.isStopping, let reason else { return proceed() }
        guard attemptsLeft > 0 else { return reject(reason, completion) }
        let bound = NIOLoopBound((self, completion, proceed), eventLoop: loop)
        loop.scheduleTask(in: Self.checkInterval) {
            let (service, completion, proceed) = bound.value
            service.performUpdate { service.runStrictCheck(change, attemptsLeft: attemptsLeft - 1, completion, then: proceed) }
        }
    }

    private static let maxCheckAttempts = 10
    private static let checkInterval = TimeAmount.milliseconds(100)

    private func propose(_ change: MemberChange, _ completion: @escaping (MemberChangeResult) -> Void) {
        switch change {
        case .add(let urls, _): propose(adding: urls, isLearner: false, completion)
        case .remove(let id): propose(.remove(MemberID(id)), completion)
        case .update(let id, let urls): propose(.update(MemberID(id), peerURLs: urls.sorted()), completion)
        }
    }

    func propose(adding urls: [String], isLearner: Bool, _ completion: @escaping (MemberChangeResult) -> Void) {
        let id = configuration.makeMemberID(urls, clock.now / 1_000_000_000)
        let added = MemberRecord(id: id.value, name: "", peerURLs: urls.sorted(), clientURLs: [], isLearner: isLearner)
        propose(.add(Member(id: id, peerURLs: urls.sorted(), isLearner: isLearner)), added: added, completion)
    }

    func propose(_ change: MembershipChange, added: MemberRecord? = nil, _ completion: @escaping (MemberChangeResult) -> Void) {
        if let reason = diskState.writeRejection() ?? (proposals.hasAdminCapacity ? nil : .overloaded) {
            return deferCallback(.other { completion(.unavailable(reason)) })
        }
        // An undecodable entry would stop every member that applies it, now and at each restart.
        let payload = MembershipCodec.encode(change, time: clock.now, request: proposals.newRequest())
        guard MembershipCodec.decode(payload) == change, payload.isApplicable else {
            if case .add = change { return reject("etcdserver: the URLs cannot be recorded", completion) }
            return deferCallback(.other { completion(.unknown) })
        }
        let handleOutcome = { [weak self, own = identity.member] (outcome: ProposalTracker.AdminOutcome) in
            switch outcome {
            // The cluster has removed this member, as the client requested. This member may never see the entry itself.
            case .unavailable(.stopped) where change == .remove(own) && self?.membership.isRemoved == true: completion(.done(nil))
            case .unavailable(let reason): completion(.unavailable(reason))
            case .applied(.membershipRejected(_, let error)): completion(MemberChangeResult(error))
            case .applied: completion(.done(added))
            }
        }
        proposals.add(
            payload, start: WallClock.monotonic, timeout: configuration.requestTimeoutNanoseconds, .admin(handleOutcome))
        addToBatch(payload)
    }

    private func reject(_ reason: String, _ completion: @escaping (MemberChangeResult) -> Void) {
        logEvent(.changeRefused(reason))
        deferCallback(.other { completion(.refused(reason)) })
    }

    // MARK: Publishing this member

    func publishSelf() {
        for change in membership.selfRegistrationChanges(isSingleVoter: isSingleVoter, at: WallClock.monotonic) {
            propose(change)
        }
        decideClusterVersion()
    }

    /// On the leader, proposes a new cluster version if one is due.
    func decideClusterVersion() {
        guard isLeading, v2Reads.hasCaughtUp, !diskState.isStopping else { return }
        let version = membership.versionToPropose(
            leadingSince: leader.sinceMonotonic, at: WallClock.monotonic, connected: connections.keys)
        if let version { propose(.clusterVersion(version.text)) }
    }

    private func propose(_ change: MembershipChange) {
        addToBatch(MembershipCodec.encode(change, time: clock.now, request: proposals.newRequest()))
    }

    /// Called once all previously acknowledged writes are applied on this member.
    func handleCaughtUp() {
        guard v2Reads.markCaughtUp() else { return }
        publishSelf()
        publishIfReady()
    }

    /// Starts serving clients once this member has caught up and has published its name and URLs.
    ///
    /// It also waits briefly for a cluster version, so that client writes follow the cluster's own initial entries. A member that
    /// starts on a full disk cannot catch up. It serves the state that it had before the restart, provided that it has applied
    /// all entries that it knows to be committed.
    func publishIfReady() {
        guard v2Reads.hasCaughtUp || isStalledFollower && appliedState.applied.index >= machine.core.committed, let onPublished,
            membership.isPublished, !membership.clusterVersion.isEmpty || hasVersionWaitExpired
        else { return }
        guard !awaitsInitialComparison else { return }
        self.onPublished = nil
        logEvent(.published(name: configuration.name, clientURLs: configuration.clientURLs, cluster: identity.cluster))
        deferCallback(.other(onPublished))
    }

    private var hasVersionWaitExpired: Bool {
        leader.current != .none && WallClock.monotonic - leader.sinceMonotonic > Self.versionWaitNanoseconds
    }

    private static let versionWaitNanoseconds: Int64 = 250_000_000
}
