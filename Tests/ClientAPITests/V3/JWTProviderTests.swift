import Crypto
import CryptoExtras
import Foundation
import Testing

@testable import ClientAPI

@Suite("JSON Web Tokens (RFC 7519)")
struct JWTProviderTests {
    private struct Pair: Sendable {
        let privatePEM: String
        let publicPEM: String
    }

    private static let rsa: Pair = {
        // Key generation fails only when out of memory.
        guard let key = try? _RSA.Signing.PrivateKey(keySize: .bits2048) else { return Pair(privatePEM: "", publicPEM: "") }
        return Pair(privatePEM: key.pemRepresentation, publicPEM: key.publicKey.pemRepresentation)
    }()

    private static func pair(_ method: String) -> Pair {
        switch method {
        case "ES256":
            let key = P256.Signing.PrivateKey()
            return Pair(privatePEM: key.pemRepresentation, publicPEM: key.publicKey.pemRepresentation)
        case "ES384":
            let key = P384.Signing.PrivateKey()
            return Pair(privatePEM: key.pemRepresentation, publicPEM: key.publicKey.pemRepresentation)
        case "ES512":
            let key = P521.Signing.PrivateKey()
            return Pair(privatePEM: key.pemRepresentation, publicPEM: key.publicKey.pemRepresentation)
        default: return rsa
        }
    }

    @Test("A token signed by one member verifies with only the public key until it expires", arguments: JWTProvider.methods)
    func signedTokenVerifiesUntilExpiry(method: String) throws {
        let isShared = method.hasPrefix("HS")
        let pair = Self.pair(method)
        let secret = Array((isShared ? "secret" : pair.privatePEM).utf8)
        let signer = try JWTProvider(
            method: method, publicKey: isShared ? nil : Array(pair.publicPEM.utf8), privateKey: secret, ttlSeconds: 10)
        let verifier =
            isShared
            ? signer : try JWTProvider(method: method, publicKey: Array(pair.publicPEM.utf8), privateKey: nil, ttlSeconds: 10)
        let token = try #require(signer.makeToken("a\"b", revision: 7, at: 100))
        #expect(verifier.claims(of: token, at: 109) == JWTProvider.Claims(username: "a\"b", revision: 7, exp: 110))
        #expect(verifier.claims(of: token, at: 110) == nil && (isShared || verifier.makeToken("a", revision: 1, at: 0) == nil))
        var letters = Array(token)
        letters[letters.count / 2] = letters[letters.count / 2] == "A" ? "B" : "A"
        #expect(verifier.claims(of: String(letters), at: 109) == nil)
        // A token must not choose its own verification algorithm.
        let parts = token.split(separator: ".")
        let none = Data(#"{"alg":"none"}"#.utf8).base64EncodedString().replacing("=", with: "")
        #expect(
            verifier.claims(of: "\(none).\(parts[1]).", at: 109) == nil
                && verifier.claims(of: "\(none).\(parts[1]).\(parts[2])", at: 109) == nil)
    }

    @Test("No forged HMAC signature verifies, whatever its last byte or length", arguments: ["HS256", "HS384", "HS512"])
    func forgedSignatureIsRejected(method: String) throws {
        let provider = try JWTProvider(method: method, publicKey: nil, privateKey: Array("secret".utf8), ttlSeconds: 10)
        let parts = try #require(provider.makeToken("root", revision: 1, at: 0)).split(separator: ".")
        let length = parts[2].count * 6 / 8
        var signatures = (0...255).map { Data(count: length - 1) + [UInt8($0)] }
        signatures += [0, 1, length + 1].map { Data(count: $0) }
        for signature in signatures {
            let text = signature.base64EncodedString().replacing("+", with: "-").replacing("/", with: "_")
            #expect(provider.claims(of: "\(parts[0]).\(parts[1]).\(text.replacing("=", with: ""))", at: 0) == nil)
        }
    }

    @Test("A token from a Go program verifies (signed as in RFC 7515, appendix A.1)")
    func tokenFromGoLibraryVerifies() throws {
        // golang-jwt with the secret `secret`: {"alg":"HS256","typ":"JWT"}.{"exp":4102444800,"revision":3,"username":"root"}
        let signed = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJleHAiOjQxMDI0NDQ4MDAsInJldmlzaW9uIjozLCJ1c2VybmFtZSI6InJvb3QifQ"
        let code = HMAC<SHA256>.authenticationCode(for: Data(signed.utf8), using: SymmetricKey(data: Data("secret".utf8)))
        let signature = Data(code).base64EncodedString().replacing("+", with: "-").replacing("/", with: "_").replacing(
            "=", with: "")
        let key = try JWTProvider(method: "HS256", publicKey: nil, privateKey: Array("secret".utf8), ttlSeconds: 1)
        #expect(
            key.claims(of: "\(signed).\(signature)", at: 0)
                == JWTProvider.Claims(username: "root", revision: 3, exp: 4_102_444_800))
    }

    @Test("Missing, mismatched and unreadable keys are rejected")
    func unsuitableKeysAreRejected() {
        func failure(_ method: String, _ publicPEM: String?, _ privatePEM: String?) -> JWTProvider.Failure? {
            do throws(JWTProvider.Failure) {
                _ = try JWTProvider(
                    method: method, publicKey: publicPEM.map { Array($0.utf8) }, privateKey: privatePEM.map { Array($0.utf8) },
                    ttlSeconds: 1)
                return nil
            } catch {
                return error
            }
        }
        let (one, two) = (Self.pair("ES256"), Self.pair("ES256"))
        #expect(
            failure("none", nil, "x") == .unknownMethod && failure("HS256", "x", nil) == .missingKey
                && failure("ES256", nil, nil) == .missingKey)
        #expect(
            failure("ES256", one.publicPEM, two.privatePEM) == .keyMismatch
                && failure("RS256", nil, one.privatePEM) == .unreadableKey)
        #expect(failure("ES256", one.publicPEM, one.privatePEM) == nil && failure("ES256", nil, "x") == .unreadableKey)
    }
}
