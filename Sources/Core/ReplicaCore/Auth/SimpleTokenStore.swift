import Auth

/// Maps the digests of simple tokens to users. Only the client knows the token itself.
///
/// Logins go through the log, so a token is valid on every member. Each member tracks idle time on its own and loses all tokens
/// when it restarts; clients then authenticate again, as with etcd.
package struct SimpleTokenStore: Sendable {
    private struct Login {
        let user: AuthName
        /// The password hash at login. Changing the password invalidates the token.
        let password: AuthName?
        /// `Accounts.version` at login.
        let version: UInt64
        /// Monotonic nanoseconds.
        var expiration: Int64
    }

    private var logins: [[UInt8]: Login] = [:]
    private var lastPurge: Int64 = 0
    private let timeToLive: Int64

    private static let maxLogins = 65_536
    private static let purgeInterval: Int64 = 10_000_000_000

    /// - Parameter timeToLive: The idle time in nanoseconds after which a token expires.
    init(timeToLive: Int64) { self.timeToLive = timeToLive }

    var count: Int { logins.count }

    mutating func add(_ user: V3User, digest: [UInt8], version: UInt64 = 0, at now: Int64) {
        if logins.count >= Self.maxLogins || now - lastPurge >= Self.purgeInterval { purge(now) }
        logins[digest] = Login(user: user.name, password: user.password, version: version, expiration: now + timeToLive)
    }

    /// - Parameter version: That of `authStore`. A connection loop's copy may be older than the login, and then says nothing about it.
    package mutating func user(_ digest: [UInt8], _ authStore: V3AuthStore, version: UInt64 = 0, at now: Int64) -> AuthName? {
        guard let login = logins[digest], login.version <= version else { return nil }
        guard now < login.expiration, let user = authStore.user(login.user), user.password == login.password else {
            logins[digest] = nil
            return nil
        }
        logins[digest]?.expiration = now + timeToLive
        return login.user
    }

    mutating func removeAll() { logins = [:] }

    /// Removes expired tokens and, if the store is still full, the least recently used half.
    private mutating func purge(_ now: Int64) {
        lastPurge = now
        logins = logins.filter { $0.value.expiration > now }
        guard logins.count >= Self.maxLogins else { return }
        let median = logins.values.map(\.expiration).sorted()[logins.count / 2]
        logins = logins.filter { $0.value.expiration > median }
    }
}

/// Owns a `SimpleTokenStore`. With connection loops, the host replaces the replica's own holder by one with a lock.
package protocol SimpleTokenHolder: AnyObject {
    func withTokens<Value: Sendable>(_ body: (inout SimpleTokenStore) -> Value) -> Value
}

final class UnsharedTokens: SimpleTokenHolder {
    private var tokens: SimpleTokenStore

    init(_ tokens: SimpleTokenStore) { self.tokens = tokens }

    func withTokens<Value: Sendable>(_ body: (inout SimpleTokenStore) -> Value) -> Value { body(&tokens) }
}
