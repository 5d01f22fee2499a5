import Auth
import Crypto
import Synchronization

/// Verifies passwords and caches the results.
///
/// A result is cached under an HMAC of the credentials until the user's password changes. Failures are cached too, for clients
/// that keep retrying the same password. Confined to the event loop.
final class CredentialCache {
    enum Verdict {
        case valid
        /// A wrong password or an unknown user.
        case invalid
        /// Too many password checks are queued.
        case busy
    }

    /// The result of a check and the hash that it was made against. The result is stale once the user's hash differs.
    ///
    /// It does not store the name, whose length an anonymous client controls; the cache key covers the name.
    private struct CachedResult {
        let hash: AuthName
        let isValid: Bool
    }

    let hasher: PasswordHasher
    private let hashOfUser: (AuthName) -> AuthName?
    /// A per-process HMAC key, so that the cache keys are useless outside this process.
    private let secret = SymmetricKey(size: .bits256)
    private var results: [Data32: CachedResult] = [:]
    private var waiting: [Data32: [(Verdict) -> Void]] = [:]
    /// Checked for unknown users, so that they take as long as a wrong password.
    private let dummyHash: AuthName
    private var waitingBytes = 0

    private static let maxResults = 4096
    private static let maxWaitingBytes = 32 << 20
    private static let checkOverheadBytes = 1024

    /// - Parameter hashOfUser: Returns a user's current password hash, or nil if there is none.
    init(_ hasher: PasswordHasher, hashOfUser: @escaping (AuthName) -> AuthName?) {
        self.hasher = hasher
        self.hashOfUser = hashOfUser
        dummyHash = hasher.format.dummy
    }

    /// Calls `then` once, before returning if the verdict is already known.
    func check(_ password: [UInt8], of user: AuthName, from address: [UInt8], then: @escaping (Verdict) -> Void) {
        // The length prefix distinguishes user `a` with password `bc` from user `ab` with password `c`.
        let cacheKey = Data32(HMAC<SHA256>.authenticationCode(for: Array("\(user.count):".utf8) + user + password, using: secret))
        if let verdict = cachedVerdict(cacheKey, of: user) { return then(verdict) }
        // Queued checks retain their names and passwords even after their clients disconnect. Long ones may use only half the
        // budget.
        let bytes = user.count + password.count + Self.checkOverheadBytes
        let maxBytes = Self.maxWaitingBytes / hasher.shared.loopCount / (bytes > 2 * Self.checkOverheadBytes ? 2 : 1)
        guard waitingBytes + bytes <= maxBytes else { return then(.busy) }
        waitingBytes += bytes
        let finish = { [weak self] (verdict: Verdict) in
            self?.waitingBytes -= bytes
            then(verdict)
        }
        if waiting[cacheKey] != nil {
            waiting[cacheKey]?.append(finish)
            return
        }
        let storedHash = hashOfUser(user)
        let hash = storedHash ?? dummyHash
        waiting[cacheKey] = [finish]
        let isQueued = hasher.submit(from: address) { [format = hasher.format] in
            // A password that happens to match the dummy hash is a failure too, and must be throttled like one.
            format.matches(password, hash) && storedHash != nil
        } done: { [weak self] isValid in
            self?.storeResult(cacheKey, of: user, CachedResult(hash: hash, isValid: isValid))
        }
        if !isQueued {
            waiting[cacheKey] = nil
            finish(.busy)
        }
    }

    /// Hashes a password for storage. Calls `then` with nil if the hasher's queue is full.
    func hash(_ password: [UInt8], from address: [UInt8], then: @escaping ([UInt8]?) -> Void) {
        let box = HashBox()
        let format = hasher.format
        let isQueued = hasher.submit(from: address) {
            // Fails only when out of memory; the client is then asked to retry.
            let hash = format.make(password)
            box.hash.withLock { $0 = hash }
            return true
        } done: { _ in
            then(box.hash.withLock { $0 })
        }
        if !isQueued { then(nil) }
    }

    private func cachedVerdict(_ cacheKey: Data32, of user: AuthName) -> Verdict? {
        guard let result = results[cacheKey] else { return nil }
        guard (hashOfUser(user) ?? dummyHash) == result.hash else {
            results[cacheKey] = nil
            return nil
        }
        return result.isValid ? .valid : .invalid
    }

    private func storeResult(_ cacheKey: Data32, of user: AuthName, _ result: CachedResult) {
        // Evict failures first, since valid clients return soon. Clearing the cache occasionally is simpler than LRU.
        if results.count >= CredentialCache.maxResults { results = results.filter { $0.value.isValid } }
        if results.count >= CredentialCache.maxResults { results = [:] }
        results[cacheKey] = result
        // The password may have changed during the check.
        let verdict = cachedVerdict(cacheKey, of: user) ?? .invalid
        for then in waiting.removeValue(forKey: cacheKey) ?? [] { then(verdict) }
    }
}

/// A 32-byte dictionary key.
private struct Data32: Hashable {
    private let words: (UInt64, UInt64, UInt64, UInt64)

    init(_ mac: HMAC<SHA256>.MAC) {
        words = mac.withUnsafeBytes { bytes in
            func word(_ index: Int) -> UInt64 {
                bytes.count >= (index + 1) * 8 ? bytes.loadUnaligned(fromByteOffset: index * 8, as: UInt64.self) : 0
            }
            return (word(0), word(1), word(2), word(3))
        }
    }

    static func == (left: Data32, right: Data32) -> Bool { left.words == right.words }

    func hash(into hasher: inout Hasher) { hasher.combine(words.0) }
}

/// Passes a hash from the hasher thread to the event loop.
private final class HashBox: Sendable {
    let hash = Mutex<[UInt8]?>(nil)
}
