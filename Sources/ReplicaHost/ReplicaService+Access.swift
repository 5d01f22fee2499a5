import Access
import Keyspace
import Storage
import Wire

/// Users and roles: changes that clients ask for (v2-keys.md §16, v3.md §7).
extension ReplicaService: RangeAccessDoor {
    package var access: AccessState { rights.state }
    package var accessVersion: UInt64 { rights.version }
    package var isAccessEnabled: Bool { rights.state.isEnabled }
    package var rangeAccess: RangeAccess { rights.state.ranges }
    package var isRangeAccessEnabled: Bool { rights.state.ranges.isEnabled }
    package var appliedIndex: UInt64 { tree.applied.index.value }

    package func changeAccess(_ command: AccessCommand, client: [UInt8], answer: @escaping (AccessChangeResult) -> Void) {
        administer(answer) { time, request in
            AccessCodec.encode(command, time: time, client: client, request: request)
        } outcome: { outcome in
            switch outcome {
            case .access(let outcome): .done(outcome)
            case .accessRefused(let refusal): .refused(refusal)
            default: nil
            }
        }
    }

    package func changeRangeAccess(_ command: RangeAccessCommand, client: [UInt8], answer: @escaping (RangeAccessChangeResult) -> Void) {
        administer(answer) { time, request in
            RangeAccessCodec.encode(command, time: time, client: client, request: request)
        } outcome: { outcome in
            switch outcome {
            case .rangeAccess(.success(let outcome)): .done(outcome)
            case .rangeAccess(.failure(let refusal)): .refused(refusal)
            default: nil
            }
        }
    }

    private func administer<Outcome: Sendable, Refusal: Error>(
        _ answer: @escaping (ChangeResult<Outcome, Refusal>) -> Void, _ payload: (_ time: Int64, _ request: UInt64) -> EntryPayload,
        outcome: @escaping (AppliedOutcome) -> ChangeResult<Outcome, Refusal>?
    ) {
        loop.assertInEventLoop()
        if let reason = room.refusal() ?? (proposals.hasRoomForAdministration ? nil : .overloaded) { return answer(.unavailable(reason)) }
        let payload = payload(clock.now, proposals.newRequest())
        let others = membership.present.filter { $0.id != identity.member }
        if let reason = rights.refusal(of: payload, others: others, connected: { links?.isConnected($0) == true }) {
            return answer(.notYet(reason))
        }
        let tell = { (result: ProposalDesk.AdministrationOutcome) in
            switch result {
            case .unavailable(let reason): answer(.unavailable(reason))
            case .applied(.denied): answer(.denied)
            case .applied(let applied): answer(outcome(applied) ?? .unavailable(.stopped))
            }
        }
        proposals.add(payload, start: WallClock.steady, patience: configuration.requestTimeoutNanoseconds, .administration(tell))
        turn { gather(payload) }
    }

    package func user(ofToken mark: [UInt8]) -> AccessName? { tokens.user(mark, rights.state.ranges, at: WallClock.steady) }

    /// Removes from a forwarded batch the writes that `AccessPolicy` rejects, and tells the follower that they were denied.
    func withoutClosedWrites(_ message: PeerMessage) -> PeerMessage {
        guard case .forward(let from, let to, let term, let number, let payloads) = message else { return message }
        let (policy, state) = (configuration.accessPolicy, rights.state)
        let rejected = payloads.filter { policy.rejectsForwarded($0, in: state) }
        // A repeated batch may already be in the log, so it must not be reported as denied.
        guard !rejected.isEmpty, machine.isNewForward(number, from: from, term: term) else { return message }
        send(rejected.map { .outcome(from: identity.member, to: from, term: term, request: $0.request, .denied) })
        let kept = payloads.filter { !policy.rejectsForwarded($0, in: state) }
        return .forward(from: from, to: to, term: term, number: number, payloads: kept)
    }

    /// The log tells every member who has logged in.
    func see(_ outcome: RangeAccessOutcome) {
        if case .loggedIn(let user, let mark) = outcome { tokens.add(user, mark: mark, at: WallClock.steady) }
    }

    func follow(_ access: AccessState) {
        let (old, new) = (rights.state.ranges, access.ranges)
        let change = rights.follow(access)
        if new != old {
            if new.isEnabled != old.isEnabled {
                tokens.forgetAll()
                notice(new.isEnabled ? .rangeAccessEnabled : .rangeAccessDisabled)
            }
            if let onRangeAccessChange { deliver(.other(onRangeAccessChange)) }
        }
        switch change {
        case .none: return
        case .enabled(let guestsMayDoEverything): notice(.accessEnabled(guestsMayDoEverything: guestsMayDoEverything))
        case .disabled: notice(.accessDisabled)
        case .other: break
        }
        // Ahead of the answer to whoever changed it: a watch that lost its right ends first.
        if let onAccessChange { deliver(.other(onAccessChange)) }
    }
}
