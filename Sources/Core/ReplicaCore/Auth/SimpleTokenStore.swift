import Auth

/// Maps the digests of simple tokens to users. Only the client knows the token itself.
///
/// Logins go through the log, so a token is valid on every member. Each member tracks idle time on its own and loses all tokens
/// when it restarts; clients then authenticate again, as with etcd.
struct SimpleTokenStore {
    private struct Login {
        let user: AuthName
        /// The password hash at login. Changing the password invalidates the token.
        let password: AuthName?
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

    mutating func add(_ user: V3User, digest: [UInt8], at now: Int64) {
        if logins.count >= Self.maxLogins || now - lastPurge >= Self.purgeInterval { purge(now) }
        logins[digest] = Login(user: user.name, password: user.password, expiration: now + timeToLive)
    }

    mutating func user(_ digest: [UInt8], _ authStore: V3AuthStore, at now: Int64) -> AuthName? {
        guard let login = logins[digest] else { return nil }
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
