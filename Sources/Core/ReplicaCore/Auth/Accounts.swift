import Auth
import Codec

/// The applied users and roles of both APIs, their changes, and the simple tokens.
package final class Accounts: ReplicaComponent {
    let context: ReplicaContext
    /// The state as applied on this member.
    package private(set) var store: AuthStores
    /// Incremented on every change of `store`.
    package private(set) var version: UInt64 = 0
    package let tokens: Guarded<SimpleTokenStore>
    private let proposals: Proposals

    init(_ context: ReplicaContext, _ store: AuthStores, _ proposals: Proposals) {
        self.context = context
        self.store = store
        self.proposals = proposals
        tokens = Guarded(SimpleTokenStore(timeToLive: Int64(context.configuration.tokenSeconds) * 1_000_000_000))
    }

    // MARK: Changes

    package func change(_ command: V2AuthCommand, client: [UInt8], completion: @escaping (V2AuthChangeResult) -> Void) {
        propose(completion) { time, request in
            V2AuthCodec.encode(command, time: time, client: client, request: request)
        } outcome: { outcome in
            switch outcome {
            case .v2Auth(let outcome): .done(outcome)
            case .v2AuthRejected(let error): .rejected(error)
            default: nil
            }
        }
    }

    package func change(_ command: V3AuthCommand, client: [UInt8], completion: @escaping (V3AuthChangeResult) -> Void) {
        propose(completion) { time, request in
            V3AuthCodec.encode(command, time: time, client: client, request: request)
        } outcome: { outcome in
            switch outcome {
            case .v3Auth(.success(let outcome)): .done(outcome)
            case .v3Auth(.failure(let error)): .rejected(error)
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
        if let store = batch.authStores { update(store) }
        // Logins go through the log, so every member learns of them.
        for index in batch.results.indices {
            guard case .v3Auth(.success(.loggedIn(let user, let digest))) = batch.results[index].outcome else {
                continue
            }
            let now = timers.monotonic
            tokens.withValue { $0.add(user, digest: digest, version: version, at: now) }
        }
    }

    func update(_ new: AuthStores) {
        let old = store
        guard new != old else { return }
        store = new
        version += 1
        if new.v3.isEnabled != old.v3.isEnabled {
            tokens.withValue { $0.removeAll() }
            logEvent(new.v3.isEnabled ? .v3AuthEnabled : .v3AuthDisabled)
        }
        if new.v2.isEnabled, !old.v2.isEnabled {
            logEvent(.v2AuthEnabled(guestHasFullAccess: new.v2.role(BuiltIn.guest)?.permissions == .everything))
        } else if old.v2.isEnabled, !new.v2.isEnabled {
            logEvent(.v2AuthDisabled)
        }
    }
}
