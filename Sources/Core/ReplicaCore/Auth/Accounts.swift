import Auth
import Codec
import Raft

/// The applied users and roles of both APIs, their changes, and the simple tokens.
package final class Accounts: ReplicaComponent {
    let context: ReplicaContext
    /// The state as applied on this member.
    package private(set) var store: V2AuthStore
    /// Incremented on every change of `store`.
    package private(set) var version: UInt64 = 0
    /// Called after `store` has changed.
    package var onChange: (() -> Void)?
    /// Called after `store.v3` has changed.
    package var onV3Change: (() -> Void)?
    package var tokens: any SimpleTokenHolder
    private let membership: Membership
    private let proposals: Proposals

    init(_ context: ReplicaContext, _ store: V2AuthStore, _ membership: Membership, _ proposals: Proposals) {
        self.context = context
        self.store = store
        self.membership = membership
        self.proposals = proposals
        tokens = UnsharedTokens(SimpleTokenStore(timeToLive: Int64(context.configuration.tokenSeconds) * 1_000_000_000))
    }

    // Every request checks these, and reading them through `store` from another module would copy it.
    package var isV2Enabled: Bool { store.isEnabled }
    package var isV3Enabled: Bool { store.v3.isEnabled }
    package var v3Store: V3AuthStore { store.v3 }

    package func user(ofToken digest: [UInt8]) -> AuthName? {
        let now = timers.monotonic
        return tokens.withTokens { $0.user(digest, store.v3, version: version, at: now) }
    }

    // MARK: Changes

    package func change(_ command: V2AuthCommand, client: [UInt8], completion: @escaping (V2AuthChangeResult) -> Void) {
        propose(completion) { time, request in
            V2AuthCodec.encode(command, time: time, client: client, request: request)
        } outcome: { outcome in
            switch outcome {
            case .access(let outcome): .done(outcome)
            case .accessRejected(let error): .refused(error)
            default: nil
            }
        }
    }

    package func change(_ command: V3AuthCommand, client: [UInt8], completion: @escaping (V3AuthChangeResult) -> Void) {
        propose(completion) { time, request in
            V3AuthCodec.encode(command, time: time, client: client, request: request)
        } outcome: { outcome in
            switch outcome {
            case .rangeAccess(.success(let outcome)): .done(outcome)
            case .rangeAccess(.failure(let error)): .refused(error)
            default: nil
            }
        }
    }

    private func propose<Outcome: Sendable, Rejection: Error>(
        _ completion: @escaping (ChangeResult<Outcome, Rejection>) -> Void,
        _ payload: (_ time: Int64, _ request: UInt64) -> EntryPayload,
        outcome: @escaping (AppliedOutcome) -> ChangeResult<Outcome, Rejection>?
    ) {
        if let reason = proposals.adminRejection { return completion(.unavailable(reason)) }
        let payload = payload(clock.now, proposals.newRequest())
        let handleOutcome = { (result: ProposalTracker.AdminOutcome) in
            switch result {
            case .unavailable(let reason): completion(.unavailable(reason))
            case .applied(.denied): completion(.denied)
            case .applied(let applied): completion(outcome(applied) ?? .unavailable(.stopped))
            }
        }
        proposals.propose(payload, .admin(handleOutcome))
    }

    // MARK: Applied entries

    func handleApplied(_ batch: AppliedBatch) {
        if let store = batch.authStore { update(store) }
        // Logins go through the log, so every member learns of them.
        for index in batch.results.indices {
            guard case .rangeAccess(.success(.loggedIn(let user, let digest))) = batch.results[index].outcome else { continue }
            let now = timers.monotonic
            tokens.withTokens { $0.add(user, digest: digest, version: version, at: now) }
        }
    }

    func update(_ new: V2AuthStore) {
        let old = store
        guard new != old else { return }
        store = new
        version += 1
        if new.v3 != old.v3 {
            if new.v3.isEnabled != old.v3.isEnabled {
                tokens.withTokens { $0.removeAll() }
                logEvent(new.v3.isEnabled ? .v3AuthEnabled : .v3AuthDisabled)
            }
            if let onV3Change { work.add(.other(onV3Change)) }
        }
        if new.isEnabled, !old.isEnabled {
            logEvent(.v2AuthEnabled(guestHasFullAccess: new.role(BuiltIn.guest)?.permissions == .everything))
        } else if old.isEnabled, !new.isEnabled {
            logEvent(.v2AuthDisabled)
        }
        // Queued before the response to the change, so that a watch that has lost its permission ends first.
        if let onChange { work.add(.other(onChange)) }
    }
}
