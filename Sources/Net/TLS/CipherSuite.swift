/// A cipher suite, identified by its name in Go's `crypto/tls`, as `--cipher-suites` expects.
package struct CipherSuite: Sendable, Equatable {
    package enum Kind: Sendable {
        case tls12
        /// Listing it has no effect, as in Go: TLS 1.3 always offers all its suites.
        case tls13
        /// Known to Go, but too weak to offer.
        case weak
    }

    package let name: String
    package let kind: Kind

    /// Fails for a name that Go does not know.
    package init?(_ name: String) {
        // Go also has the ChaCha20 suites under their names from before RFC 7905.
        let standardName = name.hasSuffix("_WITH_CHACHA20_POLY1305") ? name + "_SHA256" : name
        guard let kind = Self.names.first(where: { $0.value.contains(standardName) })?.key else { return nil }
        self.name = standardName
        self.kind = kind
    }

    private static let names: [Kind: Set<String>] = [
        .tls12: [
            "TLS_RSA_WITH_AES_128_CBC_SHA", "TLS_RSA_WITH_AES_256_CBC_SHA",
            "TLS_RSA_WITH_AES_128_GCM_SHA256", "TLS_RSA_WITH_AES_256_GCM_SHA384",
            "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA", "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
            "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA", "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
            "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256", "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
            "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
            "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
            "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
        ],
        .tls13: ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"],
        .weak: [
            "TLS_RSA_WITH_RC4_128_SHA", "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA", "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
            "TLS_RSA_WITH_3DES_EDE_CBC_SHA", "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA", "TLS_RSA_WITH_AES_128_CBC_SHA256",
        ],
    ]
}
