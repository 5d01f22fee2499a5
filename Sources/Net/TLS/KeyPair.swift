import NIOSSL

/// The local certificate chain and its private key, loaded from two files.
struct KeyPair: Sendable {
    /// The leaf certificate followed by its issuers. Never empty.
    let chain: [NIOSSLCertificate]
    let key: NIOSSLPrivateKey
    let leaf: CertificateInfo

    /// - Throws: A one-sentence error that names the file, also if the key does not match the certificate.
    init(_ certificateFile: String, _ keyFile: String) throws(TLSError) {
        chain = try SecretFile.certificates(in: certificateFile, maxBytes: SecretFile.maxBytes)
            .map { (certificate) throws(TLSError) in try certificate.get() }
        key = try KeyPair.readKey(in: keyFile)
        leaf = try CertificateInfo(chain[0], in: certificateFile)
        do {
            _ = try NIOSSLContext(
                configuration: .makeServerConfiguration(
                    certificateChain: chain.map { .certificate($0) }, privateKey: .privateKey(key)))
        } catch {
            // Each file is valid on its own, so the combination is at fault.
            throw TLSError(
                error as? NIOSSLError == .failedToLoadPrivateKey
                    ? "the key in \(keyFile) does not match the certificate \(leaf.subject) in \(certificateFile) "
                        + "(tls: private key does not match public key)"
                    : "\(certificateFile) and \(keyFile) cannot be used: \(error)")
        }
    }

    private static func readKey(in file: String) throws(TLSError) -> NIOSSLPrivateKey {
        let bytes = try SecretFile.read(file, maxBytes: SecretFile.maxBytes)
        let text = try PEMFile(bytes, name: file).blocks(of: ["PRIVATE KEY"]).first?.text()
        if let text, let key = try? NIOSSLPrivateKey(bytes: text, format: .pem) { return key }
        let isEncrypted = String(decoding: bytes, as: UTF8.self).contains("ENCRYPTED")
        throw TLSError(
            "\(file) contains no readable private key (\(isEncrypted ? "it is encrypted" : "PEM is expected"))")
    }
}
