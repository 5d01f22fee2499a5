import Auth
import FoundationEssentials
import MVCC
import ReplicaCore
import ReplicaRuntime

/// The permission that a call needs, for `authorize`.
package enum RequiredPermission {
    /// The permissions for all keys of the operation, in both branches of a transaction.
    case operation(Operation)
    /// No authentication is needed.
    case anyone
    /// Any existing user; for requests that involve no key.
    case authenticatedUser
}

/// Authenticates and authorizes v3 calls. Confined to the event loop.
///
/// A caller authenticates with a token from `Authenticate` or with a client certificate. Permissions are checked here
/// first, so that a denied request fails at once and costs nothing. A read is checked again when its result is ready,
/// and a write when its log entry is applied.
package final class V3Authorizer {
    package let backend: any ReplicaBackend
    package let policy: AccessPolicy
    package let passwords: CredentialCache
    /// Nil for simple tokens, which are random and replicated to all members through the log.
    private let jwt: JWTWorker?
    package let watchGuard: WatchGuard
    /// The users and roles that the open watches were last checked against.
    private var checkedStore: V3AuthStore

    package init(
        _ backend: any ReplicaBackend, hasher: PasswordHasher, jwt: JWTWorker?, policy: AccessPolicy = AccessPolicy()
    ) {
        self.policy = policy
        self.backend = backend
        self.jwt = jwt
        watchGuard = WatchGuard(backend)
        // A user with an empty password hash matches no password.
        passwords = CredentialCache(hasher) { [backend] user in backend.v3AuthStore.user(user)?.password }
        checkedStore = backend.v3AuthStore
        backend.onAuthChange = { [weak self] in self?.recheckWatches() }
    }

    private func recheckWatches() {
        let old: V3AuthStore = exchange(&checkedStore, with: backend.v3AuthStore)
        watchGuard.recheckPermissions { user in
            guard checkedStore.isEnabled else { return !areKeysClosed }
            return user.map { checkedStore.keepsReadAccess(of: $0, since: old) } ?? false
        }
    }

    // MARK: Authorization

    /// Authenticates the caller again and checks `permission`, for a later message of a stream that `AccessGate` has
    /// admitted.
    ///
    /// - Throws: The error that etcd returns in the same situation.
    package func authorize(_ caller: Caller, _ permission: RequiredPermission) throws(V3Error) {
        if case .anyone = permission { return }
        guard backend.isV3AuthEnabled else {
            caller.identity = nil
            if areKeysClosed { throw .permissionDenied }
            return
        }
        try identify(caller)
        guard let user = caller.identity?.user else { throw .userEmpty }
        switch permission {
        case .anyone: break
        case .authenticatedUser: if backend.v3AuthStore.user(user) == nil { throw .permissionDenied }
        case .operation(let operation): try checkPermissions(of: caller, to: operation)
        }
    }

    /// Checks an authenticated caller's permissions on every key of `operation`.
    package func checkPermissions(of caller: Caller, to operation: Operation) throws(V3Error) {
        guard backend.isV3AuthEnabled else { return }
        let store = backend.v3AuthStore
        if let revision = caller.identity?.revision, revision < store.revision { throw .authRevisionOld }
        if !store.allows(caller.identity?.user, operation) { throw .permissionDenied }
    }

    private var areKeysClosed: Bool { backend.isV2AuthEnabled && !policy.allows(.keys(.v3), in: backend.authStores) }

    /// Whether a read result may still be returned: the permission may have been revoked during the read.
    package func mayStillRead(_ caller: Caller, _ operation: Operation) -> Bool {
        guard backend.isV3AuthEnabled else { return !areKeysClosed }
        return isCurrent(caller.identity) && backend.v3AuthStore.allows(caller.identity?.user, operation)
    }

    package func mayStillRead(_ identity: Caller.Identity?, _ range: KeyRange) -> Bool {
        guard backend.isV3AuthEnabled else { return !areKeysClosed }
        return isCurrent(identity) && backend.v3AuthStore.allows(identity?.user, .read, range)
    }

    /// Whether the caller's token has already authenticated this call. That remains valid after the token expires.
    ///
    /// - Throws: If the user has been deleted or its password has changed.
    package func isStillAuthenticated(_ caller: Caller) throws(V3Error) -> Bool {
        guard backend.isV3AuthEnabled, caller.identity != nil, !caller.token.isEmpty else { return false }
        guard isCurrent(caller.identity) else { throw .tokenInvalid }
        // A simple token stays valid while it is used, and the client's other calls rely on that.
        if jwt == nil, let token = caller.bearer?.simple { _ = backend.user(ofToken: token.digest) }
        return true
    }

    /// A password change invalidates identities that were established with the old password.
    private func isCurrent(_ identity: Caller.Identity?) -> Bool {
        guard let identity, let user = backend.v3AuthStore.user(identity.user) else { return false }
        return user.password == identity.password
    }

    // MARK: Authentication

    /// Whether the call must wait for `verifyToken`. If the verdict on its JWT is known, the token is given it
    /// instead.
    ///
    /// Every route asks this before it identifies a caller, and also while authentication is off, because a stream may
    /// still be open when it is turned on.
    package func needsVerification(_ caller: Caller) -> Bool {
        guard let jwt, let token = caller.bearer, token.verdict == nil else { return false }
        token.verdict = jwt.knownVerdict(on: Array(token.bytes))
        return token.verdict == nil
    }

    /// Verifies the signature of the caller's JWT, for a call that `needsVerification`.
    ///
    /// The verdict says nothing about the expiry, the password or the auth revision. `identify` checks those each time,
    /// so a change during the wait is seen.
    ///
    /// - Parameter completion: Called in a later tick, unless the caller cancels first.
    package func verifyToken(of caller: Caller, _ completion: @escaping () -> Void) {
        guard let jwt, let token = caller.bearer else { preconditionFailure("auth: only a JWT needs verification") }
        jwt.verify(Array(token.bytes), for: caller) { verdict in
            token.verdict = verdict
            completion()
        }
    }

    /// Sets the caller's identity, or nil if it has no credentials. A JWT that has not been verified is invalid.
    package func identify(_ caller: Caller) throws(V3Error) {
        caller.identity = nil
        guard let token = caller.bearer, !token.bytes.isEmpty else {
            if !caller.commonName.isEmpty { caller.identity = identity(of: caller.commonName) }
            return
        }
        guard jwt != nil else {
            guard let parts = token.simple, let user = backend.user(ofToken: parts.digest) else { throw .tokenInvalid }
            caller.identity = identity(of: user)
            return
        }
        guard let claims = Self.validClaims(of: caller) else { throw .tokenInvalid }
        var found = identity(of: AuthName(claims.username.utf8))
        found.revision = claims.revision
        if let credential = claims.credential {
            guard token.matches(credential, passwordHash: found.password) else { throw .tokenInvalid }
        } else if claims.revision < backend.v3AuthStore.revision {
            // Without the claim, any later change of users or roles may have been a change of this password.
            throw .authRevisionOld
        }
        caller.identity = found
    }

    private static var unixSeconds: Int64 { Int64(Date().timeIntervalSince1970) }

    private static func validClaims(of caller: Caller) -> JWTProvider.Claims? {
        guard case .signed(let claims)? = caller.bearer?.verdict, claims.isValid(at: unixSeconds) else { return nil }
        return claims
    }

    func identity(of user: AuthName) -> Caller.Identity {
        Caller.Identity(user: user, password: backend.v3AuthStore.user(user)?.password)
    }

    /// Whether the caller's token is so recent that this member may not have applied its state yet.
    package func needsCatchUp(for caller: Caller) -> Bool {
        if jwt != nil {
            guard let claims = Self.validClaims(of: caller), claims.credential != nil else { return false }
            return claims.revision > backend.v3AuthStore.revision
        }
        guard let token = caller.bearer?.simple else { return false }
        return token.index > backend.appliedIndex && backend.user(ofToken: token.digest) == nil
    }

    /// Calls `completion` once this member has applied everything that was acknowledged to the caller, or has failed to
    /// catch up.
    ///
    /// - Parameter reject: Called instead if this member is out of service, so that its stale state denies nothing for
    ///   good.
    package func catchUp(
        for caller: Caller, else reject: @escaping (V3Error) -> Void, then completion: @escaping () -> Void
    ) {
        caller.catchUp(backend) { $0 == .servedByOthers ? reject(V3Error(.servedByOthers)) : completion() }
    }

    // MARK: Tokens

    /// - Parameter revision: The auth revision at which the password was verified.
    package func makeToken(
        for user: AuthName, revision: UInt64, _ caller: Caller,
        _ completion: @escaping (Result<String, V3Error>) -> Void
    ) {
        caller.account?.identify(as: user)
        if let jwt {
            // The claims are fixed before the wait, so a password change during it invalidates the token.
            let claims = jwt.provider.makeClaims(
                String(decoding: user, as: UTF8.self), revision: revision,
                credential: identity(of: user).password.map(BearerToken.passwordDigest), at: Self.unixSeconds)
            return jwt.sign(claims, for: caller, completion)
        }
        let secret = SimpleToken.random()
        // The proposal cannot be withdrawn, and must not retain the password and the headers of a client that has left.
        var pending = Optional(completion)
        caller.onCancel { pending = nil }
        backend.changeV3Auth(
            .logIn(user, revision: revision, digest: SimpleToken.digest(Array(secret.utf8))), client: caller.address
        ) { [backend] result in
            guard let completion = pending.take() else { return }
            switch result {
            // A member that has applied this index knows the token.
            case .done: completion(.success("\(secret).\(backend.appliedIndex)"))
            case .rejected(let error): completion(.failure(V3Error(error)))
            case .denied: completion(.failure(.permissionDenied))
            case .unavailable(let reason): completion(.failure(V3Error(reason)))
            }
        }
    }
}
