/// The key pairs, CA file and CRL of one `TLSPolicy`. Each is reloaded independently, so an invalid one does not block
/// the others.
struct CertificateFiles: Sendable {
    private let settings: TLSSettings
    /// Each source is nil if its files are not configured.
    private var keyPairSource: ReloadableFile<KeyPair>?
    private var clientKeyPairSource: ReloadableFile<KeyPair>?
    private var trustRootsSource: ReloadableFile<TrustRoots>?
    private var revocationSource: ReloadableFile<RevocationList>?

    var keyPair: KeyPair? { keyPairSource?.value }
    var clientKeyPair: KeyPair? { clientKeyPairSource?.value }
    var trustRoots: TrustRoots { trustRootsSource?.value ?? .system }
    /// Nil if no CRL is configured.
    var revocations: RevocationList? { revocationSource?.value }

    /// - Throws: A one-sentence error that names the first unusable file.
    init(_ settings: TLSSettings) throws(TLSError) {
        self.settings = settings
        if let file = settings.trustedCAFile {
            trustRootsSource = try ReloadableFile([file]) { () throws(TLSError) in try TrustRoots(file: file) }
        }
        let trustRoots = trustRoots
        if let file = settings.revocationFile {
            revocationSource = try ReloadableFile([file]) { () throws(TLSError) in
                try RevocationList(file: file, trustRoots)
            }
        }
        keyPairSource = try Self.load(settings.keyPairFiles)
        clientKeyPairSource = try Self.load(settings.clientKeyPairFiles)
    }

    private static func load(_ files: (String, String)?) throws(TLSError) -> ReloadableFile<KeyPair>? {
        guard let (certificate, key) = files else { return nil }
        return try ReloadableFile([certificate, key]) { () throws(TLSError) in try KeyPair(certificate, key) }
    }

    /// Reloads the files that have changed, or all of them if `force` is set.
    mutating func reload(force: Bool) -> TLSPolicy.ReloadOutcome {
        var outcome = TLSPolicy.ReloadOutcome.unchanged
        Self.reload(&keyPairSource, from: settings.keyPairFiles, force: force, into: &outcome)
        Self.reload(&clientKeyPairSource, from: settings.clientKeyPairFiles, force: force, into: &outcome)
        var hasNewTrustRoots = false
        if let file = settings.trustedCAFile {
            let trustRootsResult = trustRootsSource?.reload(force: force) { () throws(TLSError) in
                try TrustRoots(file: file)
            }
            if case .reloaded = trustRootsResult { hasNewTrustRoots = true }
            outcome.record(trustRootsResult, "CA certificates in \(file)")
        }
        if let file = settings.revocationFile {
            // The CAs sign the CRLs, so new CAs require verifying the CRLs again.
            let trustRoots = trustRoots
            let revocationResult = revocationSource?.reload(force: force || hasNewTrustRoots) { () throws(TLSError) in
                try RevocationList(file: file, trustRoots)
            }
            outcome.record(revocationResult, "revocation list \(file)")
        }
        return outcome
    }

    private static func reload(
        _ source: inout ReloadableFile<KeyPair>?, from files: (String, String)?, force: Bool,
        into outcome: inout TLSPolicy.ReloadOutcome
    ) {
        guard let (certificate, key) = files else { return }
        let result = source?.reload(force: force) { () throws(TLSError) in
            let keyPair = try KeyPair(certificate, key)
            // Every handshake would fail with this certificate, while the previous one may still be valid.
            if let problem = keyPair.leaf.validityError(at: CertificateTime.now()) {
                throw TLSError("\(certificate): \(problem)")
            }
            return keyPair
        }
        guard let leaf = source?.value.leaf else { return }
        outcome.record(
            result,
            "certificate \(leaf.subject) in \(certificate), valid until \(CertificateTime.format(leaf.notAfter))")
    }
}

extension TLSPolicy.ReloadOutcome {
    fileprivate mutating func record(_ result: ReloadResult?, _ summary: @autoclosure () -> String) {
        switch result {
        case .unchanged, nil: return
        case .reloaded: renewed = (renewed.map { $0 + "; " } ?? "") + summary()
        case .failed(let reason): failure = (failure.map { $0 + "; " } ?? "") + reason
        }
    }
}
