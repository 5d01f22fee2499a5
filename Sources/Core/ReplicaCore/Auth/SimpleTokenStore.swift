import Auth
import Codec
import DequeModule

/// Maps the digests of simple tokens to users. Only the client knows the token itself.
///
/// Logins go through the log, so a token is valid on every member. Each member tracks idle time on its own and loses
/// all tokens when it restarts; clients then authenticate again, as with etcd.
package struct SimpleTokenStore: Sendable {
    private struct Login {
        let user: AuthName
        /// The password hash at login. Changing the password invalidates the token.
        let password: AuthName?
        /// `Accounts.version` at login.
        let version: UInt64
        var expiration: MonotonicTime
    }

    private var logins: [[UInt8]: Login] = [:]
    /// The digests in the order in which they are examined for eviction, including those that a lookup has removed.
    private var digests = Deque<[UInt8]>()
    private let timeToLive: Int64

    private static let maxLogins = 65_536
    private static let sampleCount = 4

    /// - Parameter timeToLive: The idle time in nanoseconds after which a token expires.
    init(timeToLive: Int64) { self.timeToLive = timeToLive }

    var count: Int { logins.count }

    mutating func add(_ user: V3User, digest: [UInt8], version: UInt64 = 0, at now: MonotonicTime) {
        evict(at: now)
        digests.append(digest)
        logins[digest] = Login(user: user.name, password: user.password, version: version, expiration: now + timeToLive)
    }

    /// - Parameter version: That of `authStore`. A connection loop's copy may be older than the login, and then says
    ///   nothing about it.
    package mutating func user(_ digest: [UInt8], _ authStore: V3AuthStore, version: UInt64 = 0, at now: MonotonicTime)
        -> AuthName?
    {
        guard let index = logins.index(forKey: digest) else { return nil }
        let login = logins.values[index]
        guard login.version <= version else { return nil }
        guard now < login.expiration, let user = authStore.user(login.user), user.password == login.password else {
            logins.remove(at: index)
            return nil
        }
        logins.values[index].expiration = now + timeToLive
        return login.user
    }

    mutating func removeAll() {
        logins = [:]
        digests = []
    }

    /// Examines the next few tokens. Removes the expired ones and, if the store is full, the least recently used of
    /// them.
    private mutating func evict(at now: MonotonicTime) {
        let sample = digests.prefix(Self.sampleCount).map { (digest: $0, expiration: logins[$0]?.expiration ?? now) }
        let oldest = digests.count >= Self.maxLogins ? sample.min { $0.expiration < $1.expiration }?.digest : nil
        digests.removeFirst(sample.count)
        for (digest, expiration) in sample {
            if expiration <= now || digest == oldest { logins[digest] = nil } else { digests.append(digest) }
        }
    }
}
