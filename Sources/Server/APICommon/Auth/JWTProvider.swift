import Crypto
import FoundationEssentials
import GoCompat
import JWTKit

/// Signs and verifies JSON Web Tokens (RFC 7519) with the claims `username`, `revision` and `exp`, like etcd with
/// `--auth-token=jwt,…`.
///
/// JWTKit is given one key for one algorithm and no key ID, so nothing in a token's header can select another.
package struct JWTProvider: Sendable {
    package enum Failure: Error, Equatable {
        /// Not one of `methods`.
        case unknownMethod
        case missingKey
        /// The key is not valid PEM, or its type does not match the signing method.
        case unreadableKey
        case keyMismatch
    }

    struct Claims: JWTPayload, Equatable {
        var username: String
        /// The auth revision at which the token was issued.
        var revision: UInt64
        /// The expiry, as Unix time in seconds.
        var exp: Int64?
        /// The time before which the token is not valid.
        var nbf: Int64?
        /// A digest of the user's salted password hash at login. Tokens from etcd and from other issuers have none.
        var credential: String?

        func isValid(at seconds: Int64) -> Bool { (exp.map { seconds < $0 } ?? true) && seconds >= (nbf ?? .min) }

        /// Checks nothing: verified claims are cached, so each use calls `isValid(at:)`.
        func verify(using algorithm: some JWTAlgorithm) {}
    }

    /// Decodes a token's header for JWTKit, and rejects any `alg` but the configured one, which JWTKit would ignore.
    ///
    /// A custom `JWTParser` must not be used for this. It makes JWTKit decode a `JWTHeader`, which traps on a number
    /// such as 1e300.
    private struct HeaderDecoder: JWTJSONDecoder {
        private struct Header: Decodable {
            let alg: String
        }

        let method: String

        func decode<Value: Decodable>(_ type: Value.Type, from data: Data) throws -> Value {
            let header = try CheckedJSON.decode(Header.self, from: data)
            guard header.alg.utf8.elementsEqual(method.utf8) else { throw Failure.unknownMethod }
            return try CheckedJSON.decode(type, from: data)
        }
    }

    private struct ClaimsDecoder: JWTJSONDecoder {
        func decode<Value: Decodable>(_ type: Value.Type, from data: Data) throws -> Value {
            try CheckedJSON.decode(type, from: data)
        }
    }

    private enum Key: Sendable {
        case hmac(HMACKey)
        case rsa(any RSAKey)
        case pss(any RSAKey)
        case ecdsa(any ECDSAKey)
    }

    package static let methods = ["HS", "RS", "PS", "ES"].flatMap { kind in ["256", "384", "512"].map { kind + $0 } }
    /// Bounds the work and the memory that an anonymous client's token can take.
    static let maxTokenBytes = 16 << 10
    /// The length of the longest digest, and of the shortest HMAC block.
    private static let paddedSecretBytes = 64

    /// The lifetime of a new token.
    package let ttlSeconds: Int64
    private let method: String
    private let key: Key

    /// - Parameters:
    ///   - method: The algorithm name from RFC 7518 §3.1, such as `RS256`.
    ///   - publicKey: The contents of a PEM file. Without a private key, tokens can only be verified.
    ///   - privateKey: The contents of a PEM file, or arbitrary bytes for the `HS…` methods.
    package init(method: String, publicKey: [UInt8]?, privateKey: [UInt8]?, ttlSeconds: Int64) throws(Failure) {
        guard Self.methods.contains(method) else { throw .unknownMethod }
        self.method = method
        self.ttlSeconds = ttlSeconds
        do {
            key = try Self.parseKey(method, publicKey, privateKey)
        } catch {
            throw error as? Failure ?? .unreadableKey
        }
    }

    /// Returns the private key if there is one, which must match a given public key, and the public key otherwise.
    private static func parseKey(_ method: String, _ publicKey: [UInt8]?, _ privateKey: [UInt8]?) throws -> Key {
        func ecdsa<Curve: ECDSACurveType>(_: Curve.Type) throws -> Key {
            let given = try publicKey.map { try ECDSA.PublicKey<Curve>(pem: $0) }
            if let secret = try privateKey.map({ try ECDSA.PrivateKey<Curve>(pem: $0) }) {
                if let given, given.pemRepresentation != secret.publicKey.pemRepresentation {
                    throw Failure.keyMismatch
                }
                return .ecdsa(secret)
            }
            guard let given else { throw Failure.missingKey }
            return .ecdsa(given)
        }
        func rsa() throws -> any RSAKey {
            let given = try publicKey.map { try Insecure.RSA.PublicKey(pem: $0) }
            if let secret = try privateKey.map({ try Insecure.RSA.PrivateKey(pem: $0) }) {
                if let given, given != secret.publicKey { throw Failure.keyMismatch }
                return secret
            }
            guard let given else { throw Failure.missingKey }
            return given
        }
        switch method {
        case "ES256": return try ecdsa(P256.self)
        case "ES384": return try ecdsa(P384.self)
        case "ES512": return try ecdsa(P521.self)
        case "RS256", "RS384", "RS512": return .rsa(try rsa())
        case "PS256", "PS384", "PS512": return .pss(try rsa())
        default:
            guard let privateKey, !privateKey.isEmpty else { throw Failure.missingKey }
            // etcd accepts a secret that is shorter than the digest, and JWTKit asserts that it is not. HMAC itself
            // pads a key with zeros to a block (RFC 2104 §2), so the padding changes no signature.
            let padding = [UInt8](repeating: 0, count: max(0, paddedSecretBytes - privateKey.count))
            return .hmac(HMACKey(from: privateKey + padding))
        }
    }

    // MARK: Tokens

    /// The claims of a token that is issued at the Unix time `seconds`.
    func makeClaims(_ user: String, revision: UInt64, credential: String? = nil, at seconds: Int64) -> Claims {
        Claims(username: user, revision: revision, exp: seconds + ttlSeconds, credential: credential)
    }

    /// Returns nil if there is only a public key.
    func sign(_ claims: Claims) async -> String? { try? await makeKeyCollection().sign(claims) }

    /// Whether `token` has three parts and an acceptable size. This is cheap enough for the event loop.
    ///
    /// The base64 decoder accepts any amount of padding. One signed token, even an expired one, could then fill the
    /// cache with thousands of long variants.
    static func isPlausible(_ token: [UInt8]) -> Bool {
        token.count <= maxTokenBytes && token.count(where: { $0 == UInt8(ascii: ".") }) == 2
            && !token.dropLast(2).reversed().prefix(while: { $0 != UInt8(ascii: ".") }).contains(UInt8(ascii: "="))
    }

    /// Returns nil if the token was not signed with this key. The caller must check `Claims.isValid(at:)`.
    func verify(_ token: [UInt8]) async -> Claims? {
        guard Self.isPlausible(token) else { return nil }
        return try? await makeKeyCollection().verify(token, as: Claims.self)
    }

    /// A collection is an actor, which `init` cannot wait for, so each operation makes its own from the parsed key.
    private func makeKeyCollection() async -> JWTKeyCollection {
        let keys = JWTKeyCollection(defaultJWTParser: DefaultJWTParser(jsonDecoder: HeaderDecoder(method: method)))
        let digest: DigestAlgorithm = method.hasSuffix("256") ? .sha256 : method.hasSuffix("384") ? .sha384 : .sha512
        // The collection's parser reads only the header.
        let parser = DefaultJWTParser(jsonDecoder: ClaimsDecoder())
        switch key {
        case .hmac(let key): await keys.add(hmac: key, digestAlgorithm: digest, parser: parser)
        case .rsa(let key): await keys.add(rsa: key, digestAlgorithm: digest, parser: parser)
        case .pss(let key): await keys.add(pss: key, digestAlgorithm: digest, parser: parser)
        case .ecdsa(let key): await keys.add(ecdsa: key, parser: parser)
        }
        return keys
    }
}
