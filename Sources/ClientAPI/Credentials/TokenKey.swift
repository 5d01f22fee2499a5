import Crypto
import CryptoExtras
import FoundationEssentials

/// Signs and checks tokens that say themselves who somebody is: JSON web tokens (RFC 7519) with the claims `username`, `revision` and `exp`, as etcd
/// makes them for `--auth-token=jwt,…`.
package struct TokenKey: Sendable {
    package enum Failure: Error, Equatable {
        /// Not one of `methods`.
        case unknownMethod
        case missingKey
        /// Of another kind than the method wants, or no key in PEM.
        case unreadableKey
        case keysDiffer
    }

    struct Claims: Codable, Equatable {
        var username: String
        /// Of users and roles, when it was made.
        var revision: UInt64
        /// Seconds since 1970.
        var exp: Int64?
        /// It does not count before.
        var nbf: Int64?
        /// A digest of the user's salted password hash at login. Tokens from etcd and from other issuers have none.
        var credential: String?
    }

    private struct Head: Codable {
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

    /// Seconds that a new token counts.
    package let secondsToLive: Int64
    private let method: String
    private let keys: Keys
    private let head: String

    /// - Parameters:
    ///   - method: as RFC 7518 §3.1 calls it, such as `RS256`.
    ///   - publicKey: a file in PEM; alone it checks tokens that others make.
    ///   - privateKey: a file in PEM; for `HS…` any bytes.
    package init(method: String, publicKey: [UInt8]?, privateKey: [UInt8]?, secondsToLive: Int64) throws(Failure) {
        guard Self.methods.contains(method) else { throw .unknownMethod }
        self.method = method
        self.secondsToLive = secondsToLive
        head = Self.base64(Data("{\"alg\":\"\(method)\",\"typ\":\"JWT\"}".utf8))
        if method.hasPrefix("HS") {
            guard let privateKey, !privateKey.isEmpty else { throw .missingKey }
            keys = .secret(SymmetricKey(data: privateKey))
            return
        }
        guard publicKey != nil || privateKey != nil else { throw .missingKey }
        let (open, secret) = (publicKey.map { String(decoding: $0, as: UTF8.self) }, privateKey.map { String(decoding: $0, as: UTF8.self) })
        do {
            switch method {
            case "ES256":
                let read = (P256.Signing.PrivateKey.init(pemRepresentation:), P256.Signing.PublicKey.init(pemRepresentation:))
                let pair = try Self.pair(secret, open, read, half: { $0.publicKey }) { $0.rawRepresentation }
                keys = .p256(pair.secret, pair.open)
            case "ES384":
                let read = (P384.Signing.PrivateKey.init(pemRepresentation:), P384.Signing.PublicKey.init(pemRepresentation:))
                let pair = try Self.pair(secret, open, read, half: { $0.publicKey }) { $0.rawRepresentation }
                keys = .p384(pair.secret, pair.open)
            case "ES512":
                let read = (P521.Signing.PrivateKey.init(pemRepresentation:), P521.Signing.PublicKey.init(pemRepresentation:))
                let pair = try Self.pair(secret, open, read, half: { $0.publicKey }) { $0.rawRepresentation }
                keys = .p521(pair.secret, pair.open)
            default:
                let read = (_RSA.Signing.PrivateKey.init(pemRepresentation:), _RSA.Signing.PublicKey.init(pemRepresentation:))
                let pair = try Self.pair(secret, open, read, half: { $0.publicKey }) { $0.derRepresentation }
                keys = .rsa(pair.secret, pair.open, method.hasPrefix("PS") ? .PSS : .insecurePKCS1v1_5)
            }
        } catch let failure as Failure {
            throw failure
        } catch {
            throw .unreadableKey
        }
    }

    /// Reads what there is of both; of the private key its own public half counts.
    private static func pair<Secret, Open>(
        _ secret: String?, _ open: String?, _ read: (secret: (String) throws -> Secret, open: (String) throws -> Open),
        half: (Secret) -> Open, bytes: (Open) -> Data
    ) throws -> (secret: Secret?, open: Open) {
        let (secret, given) = (try secret.map(read.secret), try open.map(read.open))
        let own = secret.map(half)
        if let own, let given, bytes(own) != bytes(given) { throw Failure.keysDiffer }
        guard let open = own ?? given else { throw Failure.missingKey }
        return (secret, open)
    }

    // MARK: Tokens

    /// Nil: there is only a public key.
    func token(_ user: String, revision: UInt64, credential: String? = nil, at seconds: Int64) -> String? {
        let claims = Claims(username: user, revision: revision, exp: seconds + secondsToLive, credential: credential)
        guard let body = try? JSONEncoder().encode(claims) else { return nil }
        let signed = "\(head).\(Self.base64(body))"
        return signature(of: Array(signed.utf8)).map { "\(signed).\(Self.base64($0))" }
    }

    /// Nil: it is no token of this key, or its time is over.
    func claims(of token: String, at seconds: Int64) -> Claims? {
        let parts = token.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 3, let head = Self.data(parts[0]), let body = Self.data(parts[1]), let signature = Self.data(parts[2]),
            // A token may not choose how it is checked.
            let alg = try? JSONDecoder().decode(Head.self, from: head).alg, alg == method,
            isValid(signature, of: Array("\(parts[0]).\(parts[1])".utf8)), let claims = try? JSONDecoder().decode(Claims.self, from: body)
        else { return nil }
        if let end = claims.exp, seconds >= end { return nil }
        if let begin = claims.nbf, seconds < begin { return nil }
        return claims
    }

    private func signature(of bytes: [UInt8]) -> Data? {
        switch keys {
        case .secret(let key): hashed(bytes, code: key)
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

    private func hashed(_ bytes: [UInt8], code key: SymmetricKey) -> Data {
        switch method.suffix(3) {
        case "256": Data(HMAC<SHA256>.authenticationCode(for: bytes, using: key))
        case "384": Data(HMAC<SHA384>.authenticationCode(for: bytes, using: key))
        default: Data(HMAC<SHA512>.authenticationCode(for: bytes, using: key))
        }
    }

    private func isValid(_ signature: Data, of bytes: [UInt8]) -> Bool {
        switch keys {
        case .secret(let key):
            let right = hashed(bytes, code: key)
            // Whoever measures the time shall not learn how much was right.
            return right.count == signature.count && zip(right, signature).reduce(UInt8(0)) { $0 | $1.0 ^ $1.1 } == 0
        case .rsa(_, let key, let padding):
            let signature = _RSA.Signing.RSASignature(rawRepresentation: signature)
            return switch method.suffix(3) {
            case "256": key.isValidSignature(signature, for: SHA256.hash(data: bytes), padding: padding)
            case "384": key.isValidSignature(signature, for: SHA384.hash(data: bytes), padding: padding)
            default: key.isValidSignature(signature, for: SHA512.hash(data: bytes), padding: padding)
            }
        case .p256(_, let key): return (try? P256.Signing.ECDSASignature(rawRepresentation: signature)).map { key.isValidSignature($0, for: bytes) } ?? false
        case .p384(_, let key): return (try? P384.Signing.ECDSASignature(rawRepresentation: signature)).map { key.isValidSignature($0, for: bytes) } ?? false
        case .p521(_, let key): return (try? P521.Signing.ECDSASignature(rawRepresentation: signature)).map { key.isValidSignature($0, for: bytes) } ?? false
        }
    }

    /// For URLs and without padding (RFC 7515 §2).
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
