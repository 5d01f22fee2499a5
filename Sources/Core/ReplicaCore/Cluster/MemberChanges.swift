import Codec
import Members
import Raft

/// The membership changes that clients request.
package final class MemberChanges: ReplicaComponent {
    let context: ReplicaContext
    private let membership: Membership
    private let proposals: Proposals
    private let reads: Reads
    private let accounts: Accounts

    init(
        _ context: ReplicaContext, _ membership: Membership, _ proposals: Proposals, _ reads: Reads,
        _ accounts: Accounts
    ) {
        self.context = context
        self.membership = membership
        self.proposals = proposals
        self.reads = reads
        self.accounts = accounts
    }

    /// - Parameter authVersion: The `Accounts.version` that authorised the request; nil for the current one.
    package func change(
        _ change: MemberChange, authVersion: UInt64? = nil, completion: @escaping (MemberChangeResult) -> Void
    ) {
        let version = authVersion ?? accounts.version
        let proceed = { [self] in
            confirmAuthorization(version: version, completion) { [self] in propose(change, completion) }
        }
        work.perform {
            if context.configuration.isStrict {
                runStrictCheck(change, attemptsLeft: Self.maxCheckAttempts, completion, then: proceed)
            } else {
                proceed()
            }
        }
    }

    /// - Parameter authVersion: As in `change`.
    package func addLearner(
        peerURLs: [String], authVersion: UInt64? = nil, completion: @escaping (MemberChangeResult) -> Void
    ) {
        work.perform {
            confirmAuthorization(version: authVersion ?? accounts.version, completion) { [self] in
                propose(adding: peerURLs, isLearner: true, completion)
            }
        }
    }

    package func promote(member id: UInt64, completion: @escaping (PromotionResult) -> Void) {
        guard let member = membership.state.active.first(where: { $0.id.value == id }) else {
            return completion(.unknown)
        }
        guard member.isLearner else { return completion(.notALearner) }
        guard hasCaughtUp(member) else { return completion(.notInSync) }
        work.perform {
            propose(.add(Member(id: member.id, peerURLs: member.peerURLs))) { result in
                switch result {
                case .done: completion(.done)
                case .unknown, .removed: completion(.unknown)
                case .idExists, .urlExists: completion(.notALearner)
                case .rejected(let reason): completion(.rejected(reason))
                case .unavailable(let reason): completion(.unavailable(reason))
                }
            }
        }
    }

    // MARK: Upgrades

    package func upgradeStatus() -> UpgradeStatus { membership.upgradeStatus }

    /// Raises the cluster's format, if every member supports the new one. The ReadIndex round also makes the member
    /// list current.
    package func finalizeUpgrade(
        to format: Int, authVersion: UInt64, completion: @escaping (MemberChangeResult) -> Void
    ) {
        work.perform {
            confirmAuthorization(version: authVersion, completion) { [self] in
                guard format > membership.state.format else { return work.add(.other { completion(.done(nil)) }) }
                if let obstacle = upgradeStatus().obstacles(to: format).first { return reject(obstacle, completion) }
                propose(MembershipChange.format(format), completion)
            }
        }
    }

    // MARK: Checks

    /// Whether this member leads, and that one has acknowledged entries in this term.
    package func hasAcknowledged(_ member: UInt64) -> Bool {
        raft.isLeading && raft.machine.core.matched(of: [MemberID(member)])[MemberID(member)]?.value ?? 0 > 0
    }

    /// Whether a learner may be promoted: a voter that lags far behind could stall a cluster that needs its
    /// acknowledgement. Only the leader knows the lag; other members check whether the learner has started.
    private func hasCaughtUp(_ learner: Member) -> Bool {
        guard raft.isLeading else { return !learner.clientURLs.isEmpty }
        let matched = raft.machine.core.matched(of: [learner.id])[learner.id]?.value ?? 0
        return Double(matched) >= 0.9 * Double(raft.committed.value)
    }

    /// Proceeds once a ReadIndex round has shown that the users and roles that authorised a change are current. A
    /// membership entry names no user, so apply cannot check it. This runs after the strict check, which rejects
    /// quickly without a quorum.
    private func confirmAuthorization(
        version: UInt64, _ completion: @escaping (MemberChangeResult) -> Void, then proceed: @escaping () -> Void
    ) {
        if let reason = disk.writeRejection() { return work.add(.other { completion(.unavailable(reason)) }) }
        reads.waitForReadIndex { [self] failure in
            work.perform {
                if let failure { return work.add(.other { completion(.unavailable(failure)) }) }
                if accounts.version == version { return proceed() }
                reject("etcdserver: users or roles changed while the request waited; send it again", completion)
            }
        }
    }

    /// Runs the strict reconfiguration check, retrying briefly where etcd rejects at once. The other members learn that
    /// a new member has started and connected slightly later than a client that waits for it, so back-to-back changes
    /// would otherwise fail occasionally.
    private func runStrictCheck(
        _ change: MemberChange, attemptsLeft: Int, _ completion: @escaping (MemberChangeResult) -> Void,
        then proceed: @escaping () -> Void
    ) {
        let reason = membership.state.rejectionReason(
            of: change, raftConfiguration: raft.configuration, connections: network.connections)
        guard !disk.isStopping, let reason else { return proceed() }
        guard attemptsLeft > 0 else { return reject(reason, completion) }
        timers.schedule(after: Self.checkIntervalNanoseconds) { [self] in
            work.perform { runStrictCheck(change, attemptsLeft: attemptsLeft - 1, completion, then: proceed) }
        }
    }

    private static let maxCheckAttempts = 10
    private static let checkIntervalNanoseconds: Int64 = 100_000_000

    private func reject(_ reason: String, _ completion: @escaping (MemberChangeResult) -> Void) {
        logEvent(.changeRejected(reason))
        work.add(.other { completion(.rejected(reason)) })
    }

    // MARK: Proposing

    private func propose(_ change: MemberChange, _ completion: @escaping (MemberChangeResult) -> Void) {
        switch change {
        case .add(let urls, _): propose(adding: urls, isLearner: false, completion)
        case .remove(let id): propose(.remove(MemberID(id)), completion)
        case .update(let id, let urls): propose(.update(MemberID(id), peerURLs: urls.sorted()), completion)
        }
    }

    private func propose(adding urls: [String], isLearner: Bool, _ completion: @escaping (MemberChangeResult) -> Void) {
        let id = context.configuration.makeMemberID(urls, clock.now / 1_000_000_000)
        let added = MemberRecord(id: id.value, name: "", peerURLs: urls.sorted(), clientURLs: [], isLearner: isLearner)
        propose(.add(Member(id: id, peerURLs: urls.sorted(), isLearner: isLearner)), added: added, completion)
    }

    func propose(
        _ change: MembershipChange, added: MemberRecord? = nil, _ completion: @escaping (MemberChangeResult) -> Void
    ) {
        if let reason = proposals.adminRejection { return work.add(.other { completion(.unavailable(reason)) }) }
        // An undecodable entry would stop every member that applies it, now and at each restart.
        let payload = MembershipCodec.encode(change, time: clock.now, request: proposals.newRequest())
        guard MembershipCodec.decode(payload) == change, payload.isApplicable else {
            if case .add = change { return reject("etcdserver: the URLs cannot be recorded", completion) }
            return work.add(.other { completion(.unknown) })
        }
        let handleOutcome = { [membership, own = context.id] (outcome: ProposalTracker.AdminOutcome) in
            switch outcome {
            // The cluster has removed this member, as the client requested. This member may never see the entry itself.
            case .unavailable(.stopped) where change == .remove(own) && membership.state.isRemoved:
                completion(.done(nil))
            case .unavailable(let reason): completion(.unavailable(reason))
            case .applied(.membershipRejected(_, let error)): completion(MemberChangeResult(error))
            case .applied: completion(.done(added))
            }
        }
        proposals.propose(payload, .admin(handleOutcome))
    }
}
