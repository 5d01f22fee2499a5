import Auth
import Crypto

/// Verifies passwords and caches the results.
///
/// A result is cached under an HMAC of the credentials until the user's password changes. Failures are cached too, for
/// clients that keep retrying the same password. A host that is guessing gets no prompt success; see `RecentGuesses`.
/// Confined to the event loop.
package final class CredentialCache {
    package enum Verdict {
        case valid
        /// A wrong password or an unknown user.
        case invalid
    }

    /// The result of a check and the hash that it was made against. The result is stale once the user's hash differs.
    ///
    /// It does not store the name, whose length an anonymous client controls; the cache key covers the name.
    private struct CachedResult {
        let hash: AuthName
        let isValid: Bool
    }

    private typealias CacheKey = HMAC<SHA256>.MAC

    package let hasher: PasswordHasher
    private let hashOfUser: (AuthName) -> AuthName?
    /// A per-process HMAC key, so that the cache keys are useless outside this process.
    private let secret = SymmetricKey(size: .bits256)
    private var results: [CacheKey: CachedResult] = [:]
    private var guesses = RecentGuesses<CacheKey>()
    private let waiting: SharedChecks<CacheKey, Verdict>
    /// Checked for unknown users, so that they take as long as a wrong password.
    private let dummyHash: AuthName

    private static let maxResults = 4096

    /// - Parameter hashOfUser: Returns a user's current password hash, or nil if there is none.
    init(_ hasher: PasswordHasher, hashOfUser: @escaping (AuthName) -> AuthName?) {
        self.hasher = hasher
        self.hashOfUser = hashOfUser
        waiting = SharedChecks(hasher.shared.passwords, loop: hasher.loop)
        dummyHash = hasher.format.dummy
    }

    /// Calls `then` once, before returning if the verdict is already known; never if the caller cancels first.
    package func check(_ password: [UInt8], of user: AuthName, for caller: Caller, then: @escaping (Verdict) -> Void) {
        let cacheKey = cacheKey(password, of: user)
        if let verdict = promptVerdict(cacheKey, of: user, from: caller.address) { return then(verdict) }
        if let known = results[cacheKey] {
            // Not a shared check: the login of the real user would then reveal which of the waiting guesses is right.
            caller.waitForTurn(at: hasher.shared.passwords, on: hasher.loop) { [self] _ in
                then(known.isValid && known.hash == hashOfUser(user) ? .valid : .invalid)
            }
            return
        }
        waiting.add(cacheKey, of: caller) { [self] permit in
            let storedHash = hashOfUser(user)
            let hash = storedHash ?? dummyHash
            hasher.check(with: permit) { [format = hasher.format] in
                // A password that happens to match the dummy hash is a failure too, and must be throttled like one.
                format.matches(password, hash) && storedHash != nil
            } then: { isValid in
                self.storeResult(cacheKey, of: user, CachedResult(hash: hash, isValid: isValid))
            }
        } completion: {
            then($0)
        }
    }

    /// Whether an earlier check has found the password valid.
    func isKnown(_ password: [UInt8], of user: AuthName, from address: [UInt8]) -> Bool {
        promptVerdict(cacheKey(password, of: user), of: user, from: address) == .valid
    }

    /// The verdict that the client may learn without waiting for its turn.
    private func promptVerdict(_ cacheKey: CacheKey, of user: AuthName, from address: [UInt8]) -> Verdict? {
        switch cachedVerdict(cacheKey, of: user) {
        case .invalid: return .invalid
        case .valid:
            return guesses.hasOther(than: cacheKey, of: user, from: address, at: hasher.loop.now) ? nil : .valid
        case nil:
            if hashOfUser(user) != nil { guesses.add(cacheKey, of: user, from: address, at: hasher.loop.now) }
            return nil
        }
    }

    /// The length prefix distinguishes user `a` with password `bc` from user `ab` with password `c`.
    private func cacheKey(_ password: [UInt8], of user: AuthName) -> CacheKey {
        HMAC<SHA256>.authenticationCode(for: Array("\(user.count):".utf8) + user + password, using: secret)
    }

    private func cachedVerdict(_ cacheKey: CacheKey, of user: AuthName) -> Verdict? {
        guard let result = results[cacheKey] else { return nil }
        guard (hashOfUser(user) ?? dummyHash) == result.hash else {
            results[cacheKey] = nil
            return nil
        }
        return result.isValid ? .valid : .invalid
    }

    private func storeResult(_ cacheKey: CacheKey, of user: AuthName, _ result: CachedResult) {
        // Evict failures first, since valid clients return soon. Clearing the cache occasionally is simpler than LRU.
        if results.count >= CredentialCache.maxResults { results = results.filter { $0.value.isValid } }
        if results.count >= CredentialCache.maxResults { results = [:] }
        results[cacheKey] = result
        // The password may have changed during the check.
        waiting.complete(cacheKey, cachedVerdict(cacheKey, of: user) ?? .invalid)
    }
}
