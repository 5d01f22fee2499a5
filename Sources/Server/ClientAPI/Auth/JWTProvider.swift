import Crypto
import CryptoExtras
import FoundationEssentials

/// Signs and verifies JSON Web Tokens (RFC 7519) with the claims `username`, `revision` and `exp`, like etcd with
/// `--auth-token=jwt,…`.
package struct JWTProvider: Sendable {
    package enum Failure: Error, Equatable {
        /// Not one of `methods`.
        case unknownMethod
        case missingKey
        /// The key is not valid PEM, or its type does not match the signing method.
        case unreadableKey
        case keyMismatch
    }

    struct Claims: Codable, Equatable {
        var username: String
        /// The auth revision at which the token was issued.
        var revision: UInt64
        /// The expiry, as Unix time in seconds.
        var exp: Int64?
        /// The time before which the token is not valid.
        var nbf: Int64?
        /// A digest of the user's salted password hash at login. Tokens from etcd and from other issuers have none.
        var credential: String?
    }

    private struct Header: Codable {
        var alg: String
        var typ: String?
    }

    private enum Keys: Sendable {
        case secret(SymmetricKey)
        case rsa(_RSA.Signing.PrivateKey?, _RSA.Signing.PublicKey, _RSA.Signing.Padding)
        case p256(P256.Signing.PrivateKey?, P256.Signing.PublicKey)
        case p384(P384.Signing.PrivateKey?, P384.Signing.PublicKey)
        case p521(P521.Signing.PrivateKey?, P521.Signing.PublicKey)
    }

    package static let methods = ["HS", "RS", "PS", "ES"].flatMap { kind in ["256", "384", "512"].map { kind + $0 } }

    /// The lifetime of a new token.
    package let ttlSeconds: Int64
    private let method: String
    private let keys: Keys
    private let header: String

    /// - Parameters:
    ///   - method: The algorithm name from RFC 7518 §3.1, such as `RS256`.
    ///   - publicKey: The contents of a PEM file. Without a private key, tokens can only be verified.
    ///   - privateKey: The contents of a PEM file, or arbitrary bytes for the `HS…` methods.
    package init(method: String, publicKey: [UInt8]?, privateKey: [UInt8]?, ttlSeconds: Int64) throws(Failure) {
        guard Self.methods.contains(method) else { throw .unknownMethod }
        self.method = method
        self.ttlSeconds = ttlSeconds
        header = Self.base64(Data("{\"alg\":\"\(method)\",\"typ\":\"JWT\"}".utf8))
        if method.hasPrefix("HS") {
            guard let privateKey, !privateKey.isEmpty else { throw .missingKey }
            keys = .secret(SymmetricKey(data: privateKey))
            return
        }
        guard publicKey != nil || privateKey != nil else { throw .missingKey }
        let (publicPEM, privatePEM) = (
            publicKey.map { String(decoding: $0, as: UTF8.self) }, privateKey.map { String(decoding: $0, as: UTF8.self) }
        )
        do {
            switch method {
            case "ES256":
                let read = (P256.Signing.PrivateKey.init(pemRepresentation:), P256.Signing.PublicKey.init(pemRepresentation:))
                let pair = try Self.parseKeyPair(privatePEM, publicPEM, read, derivePublicKey: { $0.publicKey }) {
                    $0.rawRepresentation
                }
                keys = .p256(pair.secret, pair.open)
            case "ES384":
                let read = (P384.Signing.PrivateKey.init(pemRepresentation:), P384.Signing.PublicKey.init(pemRepresentation:))
                let pair = try Self.parseKeyPair(privatePEM, publicPEM, read, derivePublicKey: { $0.publicKey }) {
                    $0.rawRepresentation
                }
                keys = .p384(pair.secret, pair.open)
            case "ES512":
                let read = (P521.Signing.PrivateKey.init(pemRepresentation:), P521.Signing.PublicKey.init(pemRepresentation:))
                let pair = try Self.parseKeyPair(privatePEM, publicPEM, read, derivePublicKey: { $0.publicKey }) {
                    $0.rawRepresentation
                }
                keys = .p521(pair.secret, pair.open)
            default:
                let read = (_RSA.Signing.PrivateKey.init(pemRepresentation:), _RSA.Signing.PublicKey.init(pemRepresentation:))
                let pair = try Self.parseKeyPair(privatePEM, publicPEM, read, derivePublicKey: { $0.publicKey }) {
                    $0.derRepresentation
                }
                keys = .rsa(pair.secret, pair.open, method.hasPrefix("PS") ? .PSS : .insecurePKCS1v1_5)
            }
        } catch let failure as Failure {
            throw failure
        } catch {
            throw .unreadableKey
        }
    }

    /// Parses whichever keys are given. If there is a private key, the public key is derived from it and must match a given one.
    private static func parseKeyPair<PrivateKey, PublicKey>(
        _ secret: String?, _ open: String?, _ read: (secret: (String) throws -> PrivateKey, open: (String) throws -> PublicKey),
        derivePublicKey: (PrivateKey) -> PublicKey, bytes: (PublicKey) -> Data
    ) throws -> (secret: PrivateKey?, open: PublicKey) {
        let (secret, given) = (try secret.map(read.secret), try open.map(read.open))
        let derived = secret.map(derivePublicKey)
        if let derived, let given, bytes(derived) != bytes(given) { throw Failure.keyMismatch }
        guard let open = derived ?? given else { throw Failure.missingKey }
        return (secret, open)
    }

    // MARK: Tokens

    /// Issues a token; returns nil if there is only a public key.
    func makeToken(_ user: String, revision: UInt64, credential: String? = nil, at seconds: Int64) -> String? {
        let claims = Claims(username: user, revision: revision, exp: seconds + ttlSeconds, credential: credential)
        guard let body = try? JSONEncoder().encode(claims) else { return nil }
        let signed = "\(header).\(Self.base64(body))"
        return signature(of: Array(signed.utf8)).map { "\(signed).\(Self.base64($0))" }
    }

    /// Returns nil if the token was not signed with this key or is outside its validity period.
    func claims(of token: String, at seconds: Int64) -> Claims? {
        let parts = token.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 3, let header = Self.data(parts[0]), let body = Self.data(parts[1]),
            let signature = Self.data(parts[2]),
            // A token must not choose its own verification algorithm.
            let alg = try? JSONDecoder().decode(Header.self, from: header).alg, alg == method,
            isValid(signature, of: Array("\(parts[0]).\(parts[1])".utf8)),
            let claims = try? JSONDecoder().decode(Claims.self, from: body)
        else { return nil }
        if let end = claims.exp, seconds >= end { return nil }
        if let begin = claims.nbf, seconds < begin { return nil }
        return claims
    }

    private func signature(of bytes: [UInt8]) -> Data? {
        switch keys {
        case .secret(let key): hmac(bytes, using: key)
        case .rsa(let key, _, let padding):
            switch method.suffix(3) {
            case "256": try? key?.signature(for: SHA256.hash(data: bytes), padding: padding).rawRepresentation
            case "384": try? key?.signature(for: SHA384.hash(data: bytes), padding: padding).rawRepresentation
            default: try? key?.signature(for: SHA512.hash(data: bytes), padding: padding).rawRepresentation
            }
        case .p256(let key, _): try? key?.signature(for: bytes).rawRepresentation
        case .p384(let key, _): try? key?.signature(for: bytes).rawRepresentation
        case .p521(let key, _): try? key?.signature(for: bytes).rawRepresentation
        }
    }

    private func hmac(_ bytes: [UInt8], using key: SymmetricKey) -> Data {
        switch method.suffix(3) {
        case "256": Data(HMAC<SHA256>.authenticationCode(for: bytes, using: key))
        case "384": Data(HMAC<SHA384>.authenticationCode(for: bytes, using: key))
        default: Data(HMAC<SHA512>.authenticationCode(for: bytes, using: key))
        }
    }

    private func isValid(_ signature: Data, of bytes: [UInt8]) -> Bool {
        switch keys {
        case .secret(let key):
            return switch method.suffix(3) {
            case "256": HMAC<SHA256>.isValidAuthenticationCode(signature, authenticating: bytes, using: key)
            case "384": HMAC<SHA384>.isValidAuthenticationCode(signature, authenticating: bytes, using: key)
            default: HMAC<SHA512>.isValidAuthenticationCode(signature, authenticating: bytes, using: key)
            }
        case .rsa(_, let key, let padding):
            let signature = _RSA.Signing.RSASignature(rawRepresentation: signature)
            return switch method.suffix(3) {
            case "256": key.isValidSignature(signature, for: SHA256.hash(data: bytes), padding: padding)
            case "384": key.isValidSignature(signature, for: SHA384.hash(data: bytes), padding: padding)
            default: key.isValidSignature(signature, for: SHA512.hash(data: bytes), padding: padding)
            }
        case .p256(_, let key):
            return (try? P256.Signing.ECDSASignature(rawRepresentation: signature)).map { key.isValidSignature($0, for: bytes) }
                ?? false
        case .p384(_, let key):
            return (try? P384.Signing.ECDSASignature(rawRepresentation: signature)).map { key.isValidSignature($0, for: bytes) }
                ?? false
        case .p521(_, let key):
            return (try? P521.Signing.ECDSASignature(rawRepresentation: signature)).map { key.isValidSignature($0, for: bytes) }
                ?? false
        }
    }

    /// Encodes as base64url without padding (RFC 7515 §2).
    private static func base64(_ data: Data) -> String {
        String(
            data.base64EncodedString().compactMap { letter -> Character? in
                switch letter {
                case "+": "-"
                case "/": "_"
                case "=": nil
                default: letter
                }
            })
    }

    private static func data(_ text: Substring) -> Data? {
        let plain = String(text.map { $0 == "-" ? "+" : $0 == "_" ? "/" : $0 })
        return Data(base64Encoded: plain + String(repeating: "=", count: (4 - plain.utf8.count % 4) % 4))
    }
}
