import Auth
import Crypto
import GoCompat

/// A token as a client has sent it, and what follows from its bytes alone. The calls of a gRPC connection share one, so
/// that it is hashed once. Confined to the event loop.
///
/// Nothing here says that the token is valid now. `V3Authorizer.identify` decides that for each call.
package final class BearerToken {
    /// The gRPC `token` metadata or the HTTP `Authorization` header.
    package let header: [UInt8]
    /// Whether it is a correctly signed JWT; nil until that is known.
    var verdict: JWTWorker.Verdict?
    private(set) lazy var simple: SimpleToken? = SimpleToken(Array(bytes))
    private var lastPassword: (hash: AuthName, digest: String)?

    /// Browsers and proxies put this before the token.
    private static let scheme = Array("Bearer ".utf8)

    /// Returns nil for an empty header.
    package init?(header: [UInt8]) {
        if header.isEmpty { return nil }
        self.header = header
    }

    var bytes: ArraySlice<UInt8> { header.dropFirst(header.starts(with: Self.scheme) ? Self.scheme.count : 0) }

    /// Whether a JWT with the claim `credential` was issued while its user had this password.
    func matches(_ credential: String, passwordHash: AuthName?) -> Bool {
        guard let passwordHash else { return false }
        if lastPassword?.hash != passwordHash { lastPassword = (passwordHash, Self.passwordDigest(passwordHash)) }
        return lastPassword?.digest == credential
    }

    /// Identifies a password hash in a signed token. Every new password has a new salt, and so another digest.
    static func passwordDigest(_ passwordHash: AuthName) -> String {
        String(decoding: SimpleToken.digest(passwordHash).prefix(32), as: UTF8.self)
    }
}

/// A simple token, `random.index` as in etcd. The random part is the secret; a member that has applied the log up to
/// `index` knows the token.
struct SimpleToken {
    let digest: [UInt8]
    let index: UInt64

    private static let letters = Array("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ")
    private static let length = 16

    init?(_ token: [UInt8]) {
        let parts = token.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        guard parts.count == 2, parts[0].count == Self.length,
            let index = UInt64(String(decoding: parts[1], as: UTF8.self))
        else { return nil }
        digest = Self.digest(Array(parts[0]))
        self.index = index
    }

    static func random() -> String { String((0..<length).map { _ in letters[Int.random(in: 0..<letters.count)] }) }

    /// The SHA-256 that the log and the members store instead of the secret. It cannot be used to log in.
    static func digest(_ secret: [UInt8]) -> [UInt8] {
        Array(Hex.encoded(SHA256.hash(data: secret)).utf8)
    }
}
