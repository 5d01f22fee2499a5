import Bcrypt

/// Makes and verifies bcrypt hashes. Hashing is slow on purpose, so it never runs on the event loop.
package struct PasswordHash: Sendable {
    /// The cost of new hashes (`--bcrypt-cost`).
    package let cost: Int

    /// As in etcd, an invalid cost selects the default.
    package init(cost: Int = BcryptHash.defaultCost) {
        self.cost = BcryptHash.costs.contains(cost) ? cost : BcryptHash.defaultCost
    }

    /// The error message for a new password that bcrypt would truncate; nil for any other.
    package static func rejection(of password: [UInt8]) -> String? {
        if BcryptHash.canRepresent(password) { return nil }
        return password.contains(0)
            ? "bcrypt: password contains a zero byte" : "bcrypt: password length exceeds 72 bytes"
    }

    /// Hashes with a new salt. Fails for a password with a `rejection`, and when out of memory.
    package func make(_ password: [UInt8]) -> [UInt8]? { BcryptHash(of: password, cost: cost)?.text }

    /// A hash of no known password that takes as long to check as a new one.
    var dummy: [UInt8] { Array("$2a$\(cost < 10 ? "0" : "")\(cost)$\(String(repeating: ".", count: 53))".utf8) }

    /// Whether this member computes a hash of that cost.
    package func accepts(_ hash: BcryptHash) -> Bool { hash.cost <= max(cost, BcryptHash.maxForeignCost) }

    /// An empty password matches nothing, although etcd stores a hash of it.
    package func matches(_ password: [UInt8], _ hash: [UInt8]) -> Bool {
        if let hash = BcryptHash(hash), accepts(hash) { return hash.matches(password) && !password.isEmpty }
        // The time must not tell this user from an unknown one.
        _ = BcryptHash(dummy)?.matches(password)
        return false
    }
}
