import Crypto
import CryptoExtras
import Foundation
import Testing

@testable import APICommon

extension JWTProvider {
    func makeToken(_ user: String, revision: UInt64, at seconds: Int64) async -> String? {
        await sign(makeClaims(user, revision: revision, at: seconds))
    }

    fileprivate func claims(of token: String, at seconds: Int64) async -> Claims? {
        await verify(Array(token.utf8)).flatMap { $0.isValid(at: seconds) ? $0 : nil }
    }
}

/// Builds HS256 tokens without JWTKit, as another issuer would.
enum ForeignToken {
    static func make(header: String = #"{"alg":"HS256","typ":"JWT"}"#, _ payload: String, secret: String) -> String {
        let signed = "\(base64(Data(header.utf8))).\(base64(Data(payload.utf8)))"
        let code = HMAC<SHA256>.authenticationCode(for: Data(signed.utf8), using: SymmetricKey(data: Data(secret.utf8)))
        return "\(signed).\(base64(Data(code)))"
    }

    static func make(user: String, revision: UInt64, secret: String) -> String {
        make(#"{"exp":4102444800,"revision":\#(revision),"username":"\#(user)"}"#, secret: secret)
    }

    private static func base64(_ data: Data) -> String {
        data.base64EncodedString().replacing("+", with: "-").replacing("/", with: "_").replacing("=", with: "")
    }
}

@Suite("JSON Web Tokens (RFC 7519)")
struct JWTProviderTests {
    private struct Pair: Sendable {
        let privatePEM: String
        let publicPEM: String
    }

    private static let rsa: Pair = {
        // Key generation fails only when out of memory.
        guard let key = try? _RSA.Signing.PrivateKey(keySize: .bits2048) else {
            return Pair(privatePEM: "", publicPEM: "")
        }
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

    @Test(
        "A token signed by one member verifies with only the public key until it expires",
        arguments: JWTProvider.methods)
    func signedTokenVerifiesUntilExpiry(method: String) async throws {
        let isShared = method.hasPrefix("HS")
        let pair = Self.pair(method)
        let secret = Array((isShared ? "secret" : pair.privatePEM).utf8)
        let signer = try JWTProvider(
            method: method, publicKey: isShared ? nil : Array(pair.publicPEM.utf8), privateKey: secret, ttlSeconds: 10)
        let verifier =
            isShared
            ? signer
            : try JWTProvider(method: method, publicKey: Array(pair.publicPEM.utf8), privateKey: nil, ttlSeconds: 10)
        let token = try #require(await signer.makeToken("a\"b", revision: 7, at: 100))
        #expect(
            await verifier.claims(of: token, at: 109) == JWTProvider.Claims(username: "a\"b", revision: 7, exp: 110))
        #expect(await verifier.claims(of: token, at: 110) == nil)
        if !isShared { #expect(await verifier.makeToken("a", revision: 1, at: 0) == nil) }
        var letters = Array(token)
        letters[letters.count / 2] = letters[letters.count / 2] == "A" ? "B" : "A"
        #expect(await verifier.claims(of: String(letters), at: 109) == nil)
        // A token must not choose its own verification algorithm.
        let parts = token.split(separator: ".")
        let none = Data(#"{"alg":"none"}"#.utf8).base64EncodedString().replacing("=", with: "")
        for forged in ["\(none).\(parts[1]).", "\(none).\(parts[1]).\(parts[2])", "\(parts[0]).\(parts[1])."] {
            #expect(await verifier.claims(of: forged, at: 109) == nil)
        }
    }

    @Test(
        "No forged HMAC signature verifies, whatever its last byte or length", arguments: ["HS256", "HS384", "HS512"])
    func forgedSignatureIsRejected(method: String) async throws {
        let provider = try JWTProvider(method: method, publicKey: nil, privateKey: Array("secret".utf8), ttlSeconds: 10)
        let parts = try #require(await provider.makeToken("root", revision: 1, at: 0)).split(separator: ".")
        let length = parts[2].count * 6 / 8
        var signatures = (0...255).map { Data(count: length - 1) + [UInt8($0)] }
        signatures += [0, 1, length + 1].map { Data(count: $0) }
        for signature in signatures {
            let text = signature.base64EncodedString().replacing("+", with: "-").replacing("/", with: "_")
            #expect(await provider.claims(of: "\(parts[0]).\(parts[1]).\(text.replacing("=", with: ""))", at: 0) == nil)
        }
    }

    @Test("A token from a Go program verifies (signed as in RFC 7515, appendix A.1)")
    func tokenFromGoLibraryVerifies() async throws {
        // golang-jwt with the secret `secret`:
        // {"alg":"HS256","typ":"JWT"}.{"exp":4102444800,"revision":3,"username":"root"}
        let signed =
            "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJleHAiOjQxMDI0NDQ4MDAsInJldmlzaW9uIjozLCJ1c2VybmFtZSI6InJvb3QifQ"
        let code = HMAC<SHA256>.authenticationCode(
            for: Data(signed.utf8), using: SymmetricKey(data: Data("secret".utf8)))
        let signature = Data(code).base64EncodedString().replacing("+", with: "-").replacing("/", with: "_").replacing(
            "=", with: "")
        let key = try JWTProvider(method: "HS256", publicKey: nil, privateKey: Array("secret".utf8), ttlSeconds: 1)
        #expect(
            await key.claims(of: "\(signed).\(signature)", at: 0)
                == JWTProvider.Claims(username: "root", revision: 3, exp: 4_102_444_800))
    }

    @Test("A correctly signed token needs the configured alg, and its other header fields have no effect")
    func onlyAlgOfHeaderHasEffect() async throws {
        let provider = try JWTProvider(method: "HS256", publicKey: nil, privateKey: Array("s".utf8), ttlSeconds: 1)
        func isAccepted(_ header: String, secret: String = "s") async -> Bool {
            let token = ForeignToken.make(header: header, #"{"revision":1,"username":"u"}"#, secret: secret)
            return await provider.claims(of: token, at: 0) != nil
        }
        for header in [#"{"alg":"none"}"#, #"{"alg":"HS384"}"#, #"{"alg":"RS256"}"#, "{}", ""] {
            #expect(await !isAccepted(header), "\(header)")
        }
        for field in [
            #""kid":"k""#, #""jwk":{"kty":"oct","k":"eA"}"#, #""x5c":["AA=="]"#, #""crit":["x"]"#, #""x":1e300"#,
        ] {
            let header = #"{"alg":"HS256",\#(field)}"#
            #expect(await isAccepted(header), "\(header)")
            #expect(await !isAccepted(header, secret: "x"), "\(header)")
        }
    }

    @Test("Deep, huge and out-of-range JSON is rejected without a trap, and so is a token before its nbf")
    func hostileTokensAreRejected() async throws {
        let provider = try JWTProvider(method: "HS256", publicKey: nil, privateKey: Array("s".utf8), ttlSeconds: 1)
        let deep = String(repeating: "[", count: 5000) + String(repeating: "]", count: 5000)
        let long = String(repeating: "a", count: JWTProvider.maxTokenBytes)
        let digits = #""exp":0.\#(String(repeating: "0", count: 130))1e148"#
        var tokens = [digits, #""x":\#(deep)"#, #""x":"\#(long)""#, #""exp":1e300"#, #""exp":1e999"#, #""nbf":1"#].map {
            ForeignToken.make(#"{"revision":1,"username":"u",\#($0)}"#, secret: "s")
        }
        tokens.append(ForeignToken.make(header: #"{"alg":"HS256","x":\#(deep)}"#, "{}", secret: "x"))
        for token in tokens + ["", "..", "=.=.=", "a.b.c.d"] { #expect(await provider.claims(of: token, at: 0) == nil) }
    }

    @Test func signatureWithExcessPaddingIsRejected() async throws {
        let provider = try JWTProvider(method: "HS256", publicKey: nil, privateKey: Array("s".utf8), ttlSeconds: 1)
        let token = ForeignToken.make(user: "u", revision: 1, secret: "s")
        #expect(await provider.claims(of: token + "=", at: 0) != nil)
        for count in [3, 5, 1001] {
            #expect(await provider.claims(of: token + String(repeating: "=", count: count), at: 0) == nil)
        }
    }

    @Test("Missing, mismatched and unreadable keys are rejected")
    func unsuitableKeysAreRejected() {
        func failure(_ method: String, _ publicPEM: String?, _ privatePEM: String?) -> JWTProvider.Failure? {
            do throws(JWTProvider.Failure) {
                _ = try JWTProvider(
                    method: method, publicKey: publicPEM.map { Array($0.utf8) },
                    privateKey: privatePEM.map { Array($0.utf8) },
                    ttlSeconds: 1)
                return nil
            } catch {
                return error
            }
        }
        let one = Self.pair("ES256")
        let two = Self.pair("ES256")
        #expect(
            failure("none", nil, "x") == .unknownMethod && failure("HS256", "x", nil) == .missingKey
                && failure("ES256", nil, nil) == .missingKey)
        #expect(
            failure("ES256", one.publicPEM, two.privatePEM) == .keyMismatch
                && failure("RS256", nil, one.privatePEM) == .unreadableKey)
        #expect(failure("ES256", one.publicPEM, one.privatePEM) == nil && failure("ES256", nil, "x") == .unreadableKey)
    }
}
