import Foundation
import TestCertificates
import Testing

@testable import Server

@Suite("--auth-token")
struct TokenOptionTests {
    @Test("JWT options set the signing method, key files and TTL")
    func jwtOptionsSetKeysAndTTL() {
        let tokens = LaunchResult(["--auth-token=jwt,pub-key=/p,priv-key=/k,sign-method=RS256,ttl=1h30m"]).configuration
            .tokens
        #expect(
            tokens.method == "RS256" && tokens.publicKeyFile == "/p" && tokens.privateKeyFile == "/k"
                && tokens.secondsToLive == 5400)
        #expect(LaunchResult(["--auth-token=simple"]).configuration.tokens == TokenOptions())
        #expect(LaunchResult(["--auth-token-ttl=7"]).configuration.replica.tokenSeconds == 7)
    }

    @Test("A certificate is accepted in place of the public key")
    func certificateIsAcceptedAsPublicKey() throws {
        let directory = FileManager.default.temporaryDirectory.path + "/etclite-tokens-\(UUID().uuidString)"
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let authority = try TestAuthority()
        for name in ["one", "other"] { try authority.issue(name).write(to: directory, as: name) }
        func tokens(_ certificate: String) -> TokenOptions {
            LaunchResult([
                "--auth-token=jwt,pub-key=\(directory)/\(certificate).pem,priv-key=\(directory)/one-key.pem,sign-method=ES256"
            ]).configuration.tokens
        }
        #expect(try tokens("one").makeProvider() != nil)
        #expect(throws: StartupError.self) { try tokens("other").makeProvider() }

        // `openssl ecparam -genkey` writes the curve before the key.
        let curve = "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n"
        let key = try String(contentsOfFile: directory + "/one-key.pem", encoding: .utf8)
        try (curve + key.replacing("\n", with: " \n\n")).write(
            toFile: directory + "/one-key.pem", atomically: true, encoding: .utf8)
        #expect(try tokens("one").makeProvider() != nil)
    }

    @Test(
        "Invalid options abort startup with etcd's message",
        arguments: ["JWT", "jwt", "jwt,sign-method=none", "jwt,sign-method", "jwt,ttl=1,ttl=2"])
    func invalidTokenOptionsAreRejected(text: String) {
        let outcome = LaunchResult(["--auth-token=\(text)"])
        #expect(
            outcome.code == 1 && outcome.lines.last == LaunchResult.fatal("auth: invalid auth options"),
            "\(outcome.lines)")
    }
}
