import Auth
import Codec
import Storage
import V2Store

/// Changes of users and roles, for both APIs.
extension ReplicaService: AuthBackend {
    package var authStore: V2AuthStore { auth.state }
    package var authVersion: UInt64 { auth.version }
    package var isV2AuthEnabled: Bool { auth.state.isEnabled }
    package var v3AuthStore: V3AuthStore { auth.state.v3 }
    package var isV3AuthEnabled: Bool { auth.state.v3.isEnabled }
    package var appliedIndex: UInt64 { appliedState.applied.index.value }

    package func changeV2Auth(_ command: V2AuthCommand, client: [UInt8], completion: @escaping (V2AuthChangeResult) -> Void) {
        proposeAuthChange(completion) { time, request in
            V2AuthCodec.encode(command, time: time, client: client, request: request)
        } outcome: { outcome in
            switch outcome {
            case .access(let outcome): .done(outcome)
            case .accessRejected(let error): .refused(error)
            default: nil
            }
        }
    }

    package func changeV3Auth(_ command: V3AuthCommand, client: [UInt8], completion: @escaping (V3AuthChangeResult) -> Void) {
        proposeAuthChange(completion) { time, request in
            V3AuthCodec.encode(command, time: time, client: client, request: request)
        } outcome: { outcome in
            switch outcome {
            case .rangeAccess(.success(let outcome)): .done(outcome)
            case .rangeAccess(.failure(let error)): .refused(error)
            default: nil
            }
        }
    }

    private func proposeAuthChange<Outcome: Sendable, Rejection: Error>(
        _ completion: @escaping (ChangeResult<Outcome, Rejection>) -> Void,
        _ payload: (_ time: Int64, _ request: UInt64) -> EntryPayload,
        outcome: @escaping (AppliedOutcome) -> ChangeResult<Outcome, Rejection>?
    ) {
        loop.assertInEventLoop()
        if let reason = diskState.writeRejection() ?? (proposals.hasAdminCapacity ? nil : .overloaded) {
            return completion(.unavailable(reason))
        }
        let payload = payload(clock.now, proposals.newRequest())
        let others = membership.active.filter { $0.id != identity.member }
        if let reason = auth.rejectionReason(of: payload, others: others, connected: { links?.isConnected($0) == true }) {
            return completion(.notYet(reason))
        }
        let handleOutcome = { (result: ProposalTracker.AdminOutcome) in
            switch result {
            case .unavailable(let reason): completion(.unavailable(reason))
            case .applied(.denied): completion(.denied)
            case .applied(let applied): completion(outcome(applied) ?? .unavailable(.stopped))
            }
        }
        proposals.add(
            payload, start: WallClock.monotonic, timeout: configuration.requestTimeoutNanoseconds, .admin(handleOutcome))
        performUpdate { addToBatch(payload) }
    }

    package func user(ofToken digest: [UInt8]) -> AuthName? { tokens.user(digest, auth.state.v3, at: WallClock.monotonic) }

    /// Removes the writes that `AccessPolicy` rejects from a forwarded batch, and reports them to the follower as denied.
    func withoutClosedWrites(_ message: PeerMessage) -> PeerMessage {
        guard case .forward(let from, let to, let term, let number, let payloads) = message else { return message }
        let (policy, state) = (configuration.accessPolicy, auth.state)
        let rejected = payloads.filter { policy.rejectsForwarded($0, in: state) }
        // A repeated batch may already be in the log, so it must not be reported as denied.
        guard !rejected.isEmpty, machine.isNewForward(number, from: from, term: term) else { return message }
        send(rejected.map { .outcome(from: identity.member, to: from, term: term, request: $0.request, .denied) })
        let kept = payloads.filter { !policy.rejectsForwarded($0, in: state) }
        return .forward(from: from, to: to, term: term, number: number, payloads: kept)
    }

    /// Records a login. Logins go through the log, so every member learns of them.
    func recordLogin(_ outcome: V3AuthOutcome) {
        if case .loggedIn(let user, let digest) = outcome { tokens.add(user, digest: digest, at: WallClock.monotonic) }
    }

    func updateAuthStore(_ newStore: V2AuthStore) {
        let (old, new) = (auth.state.v3, newStore.v3)
        let change = auth.update(newStore)
        if new != old {
            if new.isEnabled != old.isEnabled {
                tokens.removeAll()
                logEvent(new.isEnabled ? .v3AuthEnabled : .v3AuthDisabled)
            }
            if let onV3AuthChange { deferCallback(.other(onV3AuthChange)) }
        }
        switch change {
        case .none: return
        case .enabled(let guestHasFullAccess): logEvent(.v2AuthEnabled(guestHasFullAccess: guestHasFullAccess))
        case .disabled: logEvent(.v2AuthDisabled)
        case .other: break
        }
        // Queued before the response to the change, so that a watch that has lost its permission ends first.
        if let onAuthChange { deferCallback(.other(onAuthChange)) }
    }
}
