import Auth
import ReplicaCore
import ReplicaRuntime

/// Authenticates a request of either API and applies `AccessPolicy` to it before its handler runs.
/// Confined to the event loop.
///
/// A caller authenticates with HTTP Basic credentials (a user of either API), a v3 token or a client certificate.
package final class AccessGate {
    package enum Rejection {
        case denied(V3Error)
        case unavailable(Unavailable)
    }

    package let authenticator: Authenticator
    private let replica: any ReplicaBackend
    private let authorizer: V3Authorizer

    package init(_ replica: any ReplicaBackend, authorizer: V3Authorizer, hasher: PasswordHasher) {
        self.replica = replica
        self.authorizer = authorizer
        authenticator = Authenticator(replica: replica, hasher: hasher)
    }

    package var hasUsers: Bool { replica.isV3AuthEnabled || replica.isV2AuthEnabled }

    /// The user of a token or of Basic credentials, if that is known without a wait. It decides whose memory a call
    /// uses, and grants no access.
    package func knownUser(of token: [UInt8], from address: [UInt8]) -> AuthName? {
        if let basic = BasicCredentials(token) {
            let caches = [authenticator.passwords, authorizer.passwords]
            return caches.contains { $0.isKnown(basic.password, of: basic.user, from: address) } ? basic.user : nil
        }
        let caller = Caller(address: [], token: token)
        if !authorizer.needsVerification(caller) { try? authorizer.identify(caller) }
        return caller.identity?.user
    }

    /// Whether `rule` allows a request immediately and without credentials.
    package func isOpenToAll(_ rule: AccessRule) -> Bool {
        !rule.isLinearizable && authorizer.policy.allows(rule, in: replica.authStores)
    }

    /// Sets the caller's identities and reports nil if the handler may run. `then` is called once, possibly before this
    /// returns.
    package func admit(_ caller: Caller, _ rule: AccessRule, then: @escaping (Rejection?) -> Void) {
        check(caller, rule) { [self] rejection in
            if rejection != nil, authorizer.policy.legacy.allows(rule, principal(of: caller), in: replica.authStores) {
                LegacyAuthHint.log(rejecting: caller)
            }
            guard rejection == nil, rule.isLinearizable else { return then(rejection) }
            caller.catchUp(replica) { [self] reason in
                if let reason { return then(.unavailable(reason)) }
                // One ReadIndex round releases any number of these requests, and each may list all users.
                replica.scheduleBulkWork { if !caller.isCancelled { self.check(caller, rule, then: then) } }
            }
        }
    }

    /// Whether an admitted caller still passes `rule`, for a handler that has waited. A password change invalidates an
    /// identity.
    package func stillAllows(_ caller: Caller?, _ rule: AccessRule) -> Bool {
        authorizer.policy.allows(rule, principal(of: caller), in: replica.authStores)
    }

    private func principal(of caller: Caller?) -> AccessPolicy.Principal {
        let state = replica.authStores
        var principal = AccessPolicy.Principal()
        if let identity = caller?.v2Identity, state.v2.user(identity.user)?.password == identity.password {
            principal.v2 = identity.user
        }
        if let identity = caller?.identity, state.v3.user(identity.user)?.password == identity.password {
            principal.v3 = identity.user
        }
        return principal
    }

    private func check(_ caller: Caller, _ rule: AccessRule, then: @escaping (Rejection?) -> Void) {
        caller.identity = nil
        caller.v2Identity = nil
        if stillAllows(nil, rule) { return then(nil) }
        switch rule {
        // Closed keys stay closed regardless of credentials.
        case .anyone, .keys: return then(.denied(.permissionDenied))
        case .v3KeysAsUser, .leaseRenewal: if !replica.isV3AuthEnabled { return then(.denied(.permissionDenied)) }
        case .clusterInfo, .v3Account, .root, .rootOf, .compaction:
            if let credentials = BasicCredentials(caller.token) {
                return checkPassword(credentials, caller, rule, then: then)
            }
            if caller.token.isEmpty, !caller.commonName.isEmpty {
                caller.v2Identity = v2Identity(of: caller.commonName)
            }
        }
        if replica.isV3AuthEnabled, authorizer.needsVerification(caller) {
            // Start again afterwards: the users and roles may have changed.
            return authorizer.verifyToken(of: caller) { self.check(caller, rule, then: then) }
        }
        do throws(V3Error) {
            if replica.isV3AuthEnabled { try authorizer.identify(caller) }
        } catch {
            return then(.denied(error))
        }
        then(rejection(of: caller, rule))
    }

    /// Tries the v2 users, then the v3 users: one name may exist in both, with different passwords and roles.
    private func checkPassword(
        _ credentials: BasicCredentials, _ caller: Caller, _ rule: AccessRule, then: @escaping (Rejection?) -> Void
    ) {
        func verify(in cache: CredentialCache?, next: @escaping (_ isRight: Bool) -> Void) {
            guard let cache else { return next(false) }
            cache.check(credentials.password, of: credentials.user, for: caller) { next($0 == .valid) }
        }
        let verifyV3 = { [self] in
            verify(in: replica.isV3AuthEnabled ? authorizer.passwords : nil) { [self] isValid in
                if isValid { caller.identity = authorizer.identity(of: credentials.user) }
                then(rejection(of: caller, rule))
            }
        }
        verify(in: replica.isV2AuthEnabled ? authenticator.passwords : nil) { [self] isValid in
            if isValid { caller.v2Identity = v2Identity(of: credentials.user) }
            if stillAllows(caller, rule) { then(nil) } else { verifyV3() }
        }
    }

    private func v2Identity(of name: AuthName) -> Caller.Identity? {
        guard replica.isV2AuthEnabled, let user = replica.authStores.v2.user(name) else { return nil }
        return Caller.Identity(user: name, password: user.password)
    }

    /// The error that etcd returns in the same situation; nil if the caller passes.
    private func rejection(of caller: Caller, _ rule: AccessRule) -> Rejection? {
        if stillAllows(caller, rule) { return nil }
        guard let user = caller.identity?.user else {
            return .denied(
                caller.v2Identity != nil ? .permissionDenied : caller.token.isEmpty ? .userEmpty : .tokenInvalid)
        }
        switch rule {
        case .root, .rootOf, .compaction:
            return .denied(replica.v3AuthStore.user(user) == nil ? .userNotFound : .permissionDenied)
        case .anyone, .clusterInfo, .keys, .v3KeysAsUser, .v3Account, .leaseRenewal: return .denied(.permissionDenied)
        }
    }
}
