import Bcrypt

/// The choice between the two stored forms of a password. Hashing is slow on purpose, so it never runs on the event loop.
///
/// New hashes are bcrypt, which etcd can verify too. scrypt is for the passwords of earlier versions, and for those that bcrypt
/// would truncate.
struct PasswordHash: Sendable {
    /// The cost of new hashes (`--bcrypt-cost`).
    let cost: Int

    /// As in etcd, an invalid cost selects the default.
    init(cost: Int = BcryptHash.defaultCost) { self.cost = BcryptHash.costs.contains(cost) ? cost : BcryptHash.defaultCost }

    /// Hashes with a new salt. Fails only when out of memory.
    ///
    /// - Parameter allowsBcrypt: False while a member that knows only scrypt may be in the cluster.
    func make(_ password: [UInt8], allowsBcrypt: Bool = true) -> [UInt8]? {
        if allowsBcrypt, BcryptHash.canRepresent(password) { return BcryptHash(of: password, cost: cost)?.text }
        return try? ScryptHash.make(password)
    }

    /// A hash of no known password that takes as long to check as a new one.
    var dummy: [UInt8] { Array("$2a$\(cost < 10 ? "0" : "")\(cost)$\(String(repeating: ".", count: 53))".utf8) }

    /// Whether this member computes a hash of that cost.
    func accepts(_ hash: BcryptHash) -> Bool { hash.cost <= max(cost, BcryptHash.maxForeignCost) }

    /// An empty password matches nothing, although etcd stores a hash of it.
    func matches(_ password: [UInt8], _ hash: [UInt8]) -> Bool {
        if let hash = BcryptHash(hash), accepts(hash) { return hash.matches(password) && !password.isEmpty }
        if ScryptHash.isScrypt(hash) { return ScryptHash.matches(password, hash) && !password.isEmpty }
        // The time must not tell this user from an unknown one.
        _ = BcryptHash(dummy)?.matches(password)
        return false
    }
}
