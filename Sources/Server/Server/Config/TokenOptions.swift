import APICommon
import GoCompat
import TLS

/// The value of `--auth-token`: `simple`, or JWT options such as
/// `jwt,pub-key=/a.pem,priv-key=/b.pem,sign-method=RS256,ttl=10m`.
package struct TokenOptions: Equatable, Sendable {
    /// The signing method, such as `RS256`; nil for simple tokens.
    package var method: String?
    package var publicKeyFile: String?
    package var privateKeyFile: String?
    package var secondsToLive: Int64 = 300

    private static let invalid = StartupError.fatal("auth: invalid auth options")

    package init() {}

    /// - Throws: etcd's error for invalid options.
    init(_ text: String) throws(StartupError) {
        let parts = text.split(separator: ",", omittingEmptySubsequences: false)
        var values: [Substring: String] = [:]
        for part in parts.dropFirst() {
            let pair = part.split(separator: "=", omittingEmptySubsequences: false)
            guard pair.count == 2, values[pair[0]] == nil else { throw Self.invalid }
            values[pair[0]] = String(pair[1])
        }
        if parts.first == "simple" || text.isEmpty { return }
        guard parts.first == "jwt" else { throw Self.invalid }
        guard let method = values["sign-method"], JWTProvider.methods.contains(method) else { throw Self.invalid }
        self.method = method
        publicKeyFile = values["pub-key"]
        privateKeyFile = values["priv-key"]
        if let time = values["ttl"], !time.isEmpty {
            guard let nanoseconds = GoLiteral.duration(time) else { throw Self.invalid }
            secondsToLive = nanoseconds / 1_000_000_000
        }
    }

    /// Loads the key files. Returns nil for simple tokens.
    func makeProvider() throws(StartupError) -> JWTProvider? {
        guard let method else { return nil }
        var publicKey = try read(publicKeyFile, kinds: ["PUBLIC KEY", "CERTIFICATE"])
        let privateKey = try read(privateKeyFile, kinds: ["PRIVATE KEY"])
        // A certificate is accepted in place of the public key.
        if let text = publicKey, let key = CertificateInfo.publicKey(ofCertificate: text) { publicKey = key }
        do throws(JWTProvider.Failure) {
            return try JWTProvider(
                method: method, publicKey: publicKey, privateKey: privateKey, ttlSeconds: secondsToLive)
        } catch {
            switch error {
            case .unknownMethod: throw Self.invalid
            case .missingKey: throw .fatal("auth: missing key data")
            case .keyMismatch: throw .fatal("auth: public and private keys don't match")
            case .unreadableKey:
                throw .fatal(
                    "auth: the keys of --auth-token are not valid PEM, or not of the type that \(method) needs")
            }
        }
    }

    /// Returns the first PEM block of one of the kinds, or no bytes. The secret of an `HS…` method is the whole file.
    private func read(_ path: String?, kinds: [String]) throws(StartupError) -> [UInt8]? {
        guard let path, !path.isEmpty else { return nil }
        do throws(TLSError) {
            let bytes = try SecretFile.read(path, maxBytes: SecretFile.maxBytes)
            if method?.hasPrefix("HS") == true { return bytes }
            return try PEMFile(bytes, name: path).blocks(of: kinds).first?.text() ?? []
        } catch {
            throw .fatal("auth: \(error.description)")
        }
    }
}
