import Access
import ReplicaHost

/// Authenticates a request of either API and applies `AccessPolicy` to it before its handler runs.
/// Confined to the replica's loop.
///
/// A caller proves a name with HTTP Basic credentials (a user of either API), a v3 token or a client certificate.
final class AccessGate {
    enum Refusal {
        case denied(V3Error)
        case unavailable(Unavailable)
    }

    let authenticator: Authenticator
    private let replica: any V3Replica
    private let authority: V3Authority

    init(_ replica: any V3Replica, authority: V3Authority, desk: PasswordDesk) {
        self.replica = replica
        self.authority = authority
        authenticator = Authenticator(replica: replica, desk: desk)
    }

    /// Whether `rule` can be passed at once and without credentials.
    func isOpenToAll(_ rule: AccessRule) -> Bool { !rule.isLinearizable && authority.policy.allows(rule, in: replica.access) }

    /// Sets the caller's identities and reports nil if the handler may run. `then` is called once, possibly before this returns.
    func admit(_ caller: V3Caller, _ rule: AccessRule, then: @escaping (Refusal?) -> Void) {
        check(caller, rule) { [self] refusal in
            guard refusal == nil, rule.isLinearizable else { return then(refusal) }
            caller.catchUp(replica, withdrawingFrom: replica) { [self] reason in
                if let reason { then(.unavailable(reason)) } else { check(caller, rule, then: then) }
            }
        }
    }

    /// Whether an admitted caller still passes `rule`, for a handler that has waited. A password change ends an identity.
    func stillAllows(_ caller: V3Caller?, _ rule: AccessRule) -> Bool {
        let state = replica.access
        var principal = AccessPolicy.Principal()
        if let known = caller?.v2Identity, state.user(known.user)?.password == known.password { principal.v2 = known.user }
        if let known = caller?.identity, state.ranges.user(known.user)?.password == known.password { principal.v3 = known.user }
        return authority.policy.allows(rule, principal, in: state)
    }

    private func check(_ caller: V3Caller, _ rule: AccessRule, then: @escaping (Refusal?) -> Void) {
        (caller.identity, caller.v2Identity) = (nil, nil)
        if stillAllows(nil, rule) { return then(nil) }
        switch rule {
        // No credentials open closed keys.
        case .anyone, .keys: return then(.denied(.permissionDenied))
        case .v3KeysAsUser: if !replica.isRangeAccessEnabled { return then(.denied(.permissionDenied)) }
        case .clusterInfo, .v3Account, .root, .rootOf:
            if let credentials = BasicCredentials(caller.token) { return checkPassword(credentials, caller, rule, then: then) }
            if caller.token.isEmpty, !caller.commonName.isEmpty { caller.v2Identity = v2Identity(of: caller.commonName) }
        }
        do throws(V3Error) {
            if replica.isRangeAccessEnabled { try authority.identify(caller) }
        } catch {
            return then(.denied(error))
        }
        then(refusal(of: caller, rule))
    }

    /// Tries the v2 users, then the v3 users: one name may exist in both, with different passwords and roles.
    private func checkPassword(
        _ credentials: BasicCredentials, _ caller: V3Caller, _ rule: AccessRule, then: @escaping (Refusal?) -> Void
    ) {
        func verify(in book: PasswordBook?, next: @escaping (_ isRight: Bool) -> Void) {
            guard let book else { return next(false) }
            book.check(credentials.password, of: credentials.user, from: caller.address) { verdict in
                if verdict == .busy { then(.unavailable(.overloaded)) } else { next(verdict == .right) }
            }
        }
        let verifyV3 = { [self] in
            verify(in: replica.isRangeAccessEnabled ? authority.passwords : nil) { [self] isRight in
                if isRight { caller.identity = authority.identity(of: credentials.user) }
                then(refusal(of: caller, rule))
            }
        }
        verify(in: replica.isAccessEnabled ? authenticator.passwords : nil) { [self] isRight in
            if isRight { caller.v2Identity = v2Identity(of: credentials.user) }
            if stillAllows(caller, rule) { then(nil) } else { verifyV3() }
        }
    }

    private func v2Identity(of name: AccessName) -> V3Caller.Identity? {
        guard replica.isAccessEnabled, let user = replica.access.user(name) else { return nil }
        return V3Caller.Identity(user: name, password: user.password)
    }

    /// The error that etcd returns in the same situation; nil if the caller passes.
    private func refusal(of caller: V3Caller, _ rule: AccessRule) -> Refusal? {
        if stillAllows(caller, rule) { return nil }
        guard let user = caller.identity?.user else {
            return .denied(caller.v2Identity != nil ? .permissionDenied : caller.token.isEmpty ? .userEmpty : .tokenInvalid)
        }
        switch rule {
        case .root, .rootOf: return .denied(replica.rangeAccess.user(user) == nil ? .userNotFound : .permissionDenied)
        case .anyone, .clusterInfo, .keys, .v3KeysAsUser, .v3Account: return .denied(.permissionDenied)
        }
    }
}
