import SwiftASN1
import X509

/// The name constraints of a CA (RFC 5280 §4.2.1.10). As in Go, they apply to subject alternative names, not to the
/// subject.
struct NameRules {
    private let constraints: NameConstraints

    /// Nil if the CA has no constraints.
    ///
    /// - Throws: If the constraints are critical, and restrict a kind of name that is not checked.
    init?(of issuer: ParsedCertificate) throws {
        guard let constraints = try issuer.extensions.nameConstraints else { return nil }
        self.constraints = constraints
        guard issuer.extensions[oid: .X509ExtensionID.nameConstraints]?.critical == true else { return }
        for subtree in constraints.permittedSubtrees + constraints.excludedSubtrees {
            switch subtree {
            case .dnsName, .ipAddress, .rfc822Name, .uniformResourceIdentifier: continue
            default:
                throw TLSError("x509: unhandled critical extension: the name constraints of \(issuer.info.subject)")
            }
        }
    }

    /// The number of subtrees.
    var count: Int { constraints.permittedSubtrees.count + constraints.excludedSubtrees.count }

    /// Whether the name is in no excluded subtree, and in a permitted one if there are any of its kind.
    func allows(_ name: GeneralName) -> Bool {
        let permitted = constraints.permittedSubtrees.compactMap { Self.match(name, $0) }
        return (permitted.isEmpty || permitted.contains(.inside))
            && constraints.excludedSubtrees.compactMap { Self.match(name, $0) }.allSatisfy { $0 == .outside }
    }

    private enum Match {
        case inside, outside
        /// The name is malformed, or is a wildcard that also covers names outside the subtree.
        case uncertain
    }

    /// Nil if the subtree is of another kind than the name.
    private static func match(_ name: GeneralName, _ subtree: GeneralName) -> Match? {
        switch (name, subtree) {
        case (.dnsName(let host), .dnsName(let domain)):
            return match(host: host[...], domain)
        case (.ipAddress(let address), .ipAddress(let range)):
            let count = address.bytes.count
            guard range.bytes.count == 2 * count else { return .outside }
            let differences = zip(address.bytes, range.bytes).map { $0 ^ $1 }
            return zip(differences, range.bytes.suffix(count)).allSatisfy { $0 & $1 == 0 } ? .inside : .outside
        case (.rfc822Name(let mailbox), .rfc822Name(let constraint)):
            let parts = mailbox.split(separator: "@")
            let wanted = constraint.split(separator: "@")
            guard parts.count == 2, !mailbox.contains(where: { "\"\\".contains($0) }) else { return .uncertain }
            guard wanted.count == 2 else { return match(host: parts[1], constraint) }
            return parts[0] == wanted[0] && parts[1].lowercased() == wanted[1].lowercased() ? .inside : .outside
        case (.uniformResourceIdentifier(let uri), .uniformResourceIdentifier(let domain)):
            guard let colon = uri.firstIndex(of: ":"), uri[colon...].hasPrefix("://") else { return .uncertain }
            let authority = uri[colon...].dropFirst(3).prefix { !"/?#".contains($0) }
            let host = authority.prefix { $0 != ":" }
            guard !authority.contains(where: { "@[%".contains($0) }), IPAddress.bytes(String(host)) == nil else {
                return .uncertain
            }
            return match(host: host, domain)
        default:
            return nil
        }
    }

    /// A domain covers itself and its subdomains, or only the subdomains if it starts with a dot.
    private static func match(host: Substring, _ domain: String) -> Match {
        let labels = host.lowercased().split(separator: ".", omittingEmptySubsequences: false)
        guard !labels.contains(""), host.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f }) else { return .uncertain }
        let suffix = domain.lowercased().split(separator: ".")
        guard labels.count >= suffix.count + (domain.hasPrefix(".") ? 1 : 0) else { return .outside }
        if labels.suffix(suffix.count).elementsEqual(suffix) { return .inside }
        return labels.first == "*" && labels.dropFirst().elementsEqual(suffix.dropFirst()) ? .uncertain : .outside
    }
}
