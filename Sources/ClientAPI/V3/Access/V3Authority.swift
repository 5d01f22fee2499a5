import Access
import Crypto
import FoundationEssentials
import ReplicaHost
import Revisions

/// Who makes a call, and may he do that? (spec v3.md §7). Confined to the replica's loop.
///
/// A caller names himself by a token that `Authenticate` has given him, or by his certificate. What he may do is looked at here, so that he hears of
/// it at once and costs nobody anything; once more when what he has read is there; and, for a change, when its turn in the log comes.
final class V3Authority {
    let access: any RangeAccessDoor & ReplicaDoor
    let policy: AccessPolicy
    private let revisions: any RevisionDoor
    let passwords: PasswordBook
    /// Nil: tokens are random, and the log tells all members whose they are.
    private let key: TokenKey?
    /// Signed tokens that were found right lately: to look at one takes longer than to serve most requests.
    private var signed: [[UInt8]: TokenKey.Claims] = [:]
    private var watching: [ObjectIdentifier: any GuardedCall] = [:]

    private static let signedMax = 4096

    init(
        _ access: any RangeAccessDoor & ReplicaDoor, _ revisions: any RevisionDoor, desk: PasswordDesk, key: TokenKey?,
        policy: AccessPolicy = AccessPolicy()
    ) {
        self.policy = policy
        self.access = access
        self.revisions = revisions
        self.key = key
        // Of one whose password is empty none is right.
        passwords = PasswordBook(desk) { [access] user in access.rangeAccess.user(user)?.password }
        access.onRangeAccessChange = { [weak self] in self?.follow() }
    }

    // MARK: Deciding

    /// Authenticates the caller again and checks `act`, for a later message of a stream that `AccessGate` has admitted.
    ///
    /// - Throws: what etcd says to those who may not.
    func authorize(_ caller: V3Caller, _ act: V3Act) throws(V3Error) {
        if case .anybody = act { return }
        guard access.isRangeAccessEnabled else {
            caller.identity = nil
            if areKeysClosed { throw .permissionDenied }
            return
        }
        try identify(caller)
        guard let user = caller.identity?.user else { throw .userEmpty }
        switch act {
        case .anybody: break
        case .known: if access.rangeAccess.user(user) == nil { throw .permissionDenied }
        case .operation(let operation): try checkRights(of: caller, to: operation)
        }
    }

    /// Checks the rights of an authenticated caller on every key of `operation`.
    func checkRights(of caller: V3Caller, to operation: Operation) throws(V3Error) {
        guard access.isRangeAccessEnabled else { return }
        let rights = access.rangeAccess
        if let revision = caller.identity?.revision, revision < rights.revision { throw .accessRevisionOld }
        if !rights.allows(caller.identity?.user, operation) { throw .permissionDenied }
    }

    private var areKeysClosed: Bool { access.isAccessEnabled && !policy.allows(.keys(.v3), in: access.access) }

    /// What was read may be told: the right to it may have gone meanwhile.
    func mayStillRead(_ caller: V3Caller, _ operation: Operation) -> Bool {
        guard access.isRangeAccessEnabled else { return !areKeysClosed }
        return isSame(caller.identity) && access.rangeAccess.allows(caller.identity?.user, operation)
    }

    func mayStillRead(_ identity: V3Caller.Identity?, _ range: KeyRange) -> Bool {
        guard access.isRangeAccessEnabled else { return !areKeysClosed }
        return isSame(identity) && access.rangeAccess.allows(identity?.user, .read, range)
    }

    /// His token has named him before on this call, and that holds beyond the token's time.
    ///
    /// - Throws: when that user is gone, or has another password.
    func isStillKnown(_ caller: V3Caller) throws(V3Error) -> Bool {
        guard access.isRangeAccessEnabled, caller.identity != nil, !caller.token.isEmpty else { return false }
        guard isSame(caller.identity) else { throw .tokenInvalid }
        // A random token lives for as long as it is used, and his other calls count on that.
        if key == nil, let token = SimpleToken(Self.bare(caller.token)) { _ = access.user(ofToken: token.mark) }
        return true
    }

    /// A user whose password changed is another one: who has the old one may not go on.
    private func isSame(_ identity: V3Caller.Identity?) -> Bool {
        guard let identity, let user = access.rangeAccess.user(identity.user) else { return false }
        return user.password == identity.password
    }

    // MARK: Who it is

    /// Sets the caller's identity; nil when he names nobody.
    func identify(_ caller: V3Caller) throws(V3Error) {
        caller.identity = nil
        let token = Self.bare(caller.token)
        guard !token.isEmpty else {
            if !caller.commonName.isEmpty { caller.identity = identity(of: caller.commonName) }
            return
        }
        guard let key else {
            guard let parts = SimpleToken(token), let user = access.user(ofToken: parts.mark) else { throw .tokenInvalid }
            caller.identity = identity(of: user)
            return
        }
        guard let claims = verifiedClaims(of: token, key) else { throw .tokenInvalid }
        var found = identity(of: AccessName(claims.username.utf8))
        found.revision = claims.revision
        if let credential = claims.credential {
            guard credential == found.password.map(Self.digest) else { throw .tokenInvalid }
        } else if claims.revision < access.rangeAccess.revision {
            // Without the claim, any later change of users or roles may have been a change of this password.
            throw .accessRevisionOld
        }
        caller.identity = found
    }

    /// Identifies a password hash in a signed token. Every new password has a new salt, and so another digest.
    private static func digest(_ passwordHash: AccessName) -> String {
        String(decoding: SimpleToken.mark(passwordHash).prefix(32), as: UTF8.self)
    }

    private func verifiedClaims(of token: [UInt8], _ key: TokenKey) -> TokenKey.Claims? {
        let now = Int64(Date().timeIntervalSince1970)
        var claims = signed[token]
        if let end = claims?.exp, now >= end { claims = nil }
        if claims == nil {
            claims = key.claims(of: String(decoding: token, as: UTF8.self), at: now)
            if signed.count >= Self.signedMax { signed = [:] }
            signed[token] = claims
        }
        return claims
    }

    func identity(of user: AccessName) -> V3Caller.Identity {
        V3Caller.Identity(user: user, password: access.rangeAccess.user(user)?.password)
    }

    /// Browsers and proxies put the scheme before it.
    private static func bare(_ token: [UInt8]) -> [UInt8] {
        let scheme = Array("Bearer ".utf8)
        return token.starts(with: scheme) ? Array(token.dropFirst(scheme.count)) : token
    }

    /// His token was given so lately that this member may not have heard of it.
    func mustWait(for caller: V3Caller) -> Bool {
        if caller.token.isEmpty { return false }
        if let key {
            guard let claims = verifiedClaims(of: Self.bare(caller.token), key), claims.credential != nil else { return false }
            return claims.revision > access.rangeAccess.revision
        }
        guard let token = SimpleToken(Self.bare(caller.token)) else { return false }
        return token.index > access.appliedIndex && access.user(ofToken: token.mark) == nil
    }

    /// Goes on when this member has heard of whatever was answered to him.
    func wait(for caller: V3Caller, _ body: @escaping () -> Void) {
        caller.catchUp(revisions, withdrawingFrom: access) { _ in body() }
    }

    // MARK: Tokens

    /// - Parameter revision: of users and roles, when the password was looked at.
    func makeToken(for user: AccessName, revision: UInt64, _ caller: V3Caller, _ body: @escaping (Result<String, V3Error>) -> Void) {
        if let key {
            let token = key.token(
                String(decoding: user, as: UTF8.self), revision: revision,
                credential: identity(of: user).password.map(Self.digest), at: Int64(Date().timeIntervalSince1970))
            return body(token.map { .success($0) } ?? .failure(V3Error(.unknown, "auth: token signing attempted with verify-only key")))
        }
        let secret = SimpleToken.random()
        access.changeRangeAccess(.logIn(user, revision: revision, mark: SimpleToken.mark(Array(secret.utf8))), client: caller.address) { [access] result in
            switch result {
            // Whoever has applied this much knows the token.
            case .done: body(.success("\(secret).\(access.appliedIndex)"))
            case .refused(let refusal): body(.failure(V3Error(refusal)))
            case .denied: body(.failure(.permissionDenied))
            case .notYet(let reason): body(.failure(V3Error(.unavailable, "etcdserver: \(reason)")))
            case .unavailable(let reason): body(.failure(V3Error(reason)))
            }
        }
    }

    // MARK: Those that go on

    func add(_ call: any GuardedCall) { watching[ObjectIdentifier(call)] = call }

    func remove(_ call: any GuardedCall) { watching[ObjectIdentifier(call)] = nil }

    func follow() {
        signed = [:]
        for call in watching.values { call.rightsChanged() }
    }
}

/// A call that goes on for as long as its caller has the right to it.
protocol GuardedCall: AnyObject {
    func rightsChanged()
}

/// `random.index`, as etcd's: who has the random part is the user; a member that has applied the log up to the index has heard of it.
struct SimpleToken {
    let mark: [UInt8]
    let index: UInt64

    private static let letters = Array("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ")
    private static let length = 16

    init?(_ token: [UInt8]) {
        let parts = token.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        guard parts.count == 2, parts[0].count == Self.length, let index = UInt64(String(decoding: parts[1], as: UTF8.self)) else { return nil }
        mark = Self.mark(Array(parts[0]))
        self.index = index
    }

    static func random() -> String { String((0..<length).map { _ in letters[Int.random(in: 0..<letters.count)] }) }

    /// What the log and the members keep of it: nobody can log in with that.
    static func mark(_ secret: [UInt8]) -> [UInt8] {
        let digits = Array("0123456789abcdef".utf8)
        return SHA256.hash(data: secret).flatMap { [digits[Int($0 >> 4)], digits[Int($0 & 0xf)]] }
    }
}
