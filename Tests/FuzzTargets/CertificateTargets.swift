import Foundation
import NIOSSL
import SwiftASN1
import TLS
import TestCertificates

extension FuzzTarget {
    /// Input: DER certificates as records, from the leaf to the root.
    static let certificate = FuzzTarget(name: "certificate") {
        [Records.join(try sample.get().chain)]
    } run: { input in
        let chain = Records.split(input)
        let presented = chain.compactMap { $0.isEmpty ? nil : try? NIOSSLCertificate(bytes: $0, format: .der) }
        let verifier = ChainVerifier(try sample.get().roots, nil)
        try? verifier.verify(presented, for: .server(host: "a.b.test"))
        // A mutation breaks a signature, so the verifier would not get as far as the rules.
        guard let path = try? chain.map(ParsedCertificate.init(der:)) else { return false }
        return (try? ChainRules(purpose: .client, revocations: nil).check(path)) != nil
    }

    /// Input: the contents of a file of revocation lists, as DER or PEM.
    static let revocationList = FuzzTarget(name: "crl") {
        let lists = try sample.get().lists
        return try lists.map { try PEMDocument(pemString: $0).derBytes } + [bytes(lists.joined())]
    } run: { input in
        try withScratchDirectory { path in
            try Data(input).write(to: URL(fileURLWithPath: path + "/crl"))
            let roots = try sample.get().roots
            return (try? ChainVerifier(roots, RevocationList(file: path + "/crl", roots))) != nil
        }
    }
}

/// A chain with name constraints and each kind of name, and a revocation list of each of its CAs, made once for each
/// process.
private let sample = Result {
    try withScratchDirectory { path -> (chain: [[UInt8]], roots: TrustRoots, lists: [String]) in
        func der(_ tag: UInt8, _ content: [UInt8]) -> [UInt8] { [tag, UInt8(content.count)] + content }
        let root = try TestAuthority()
        let intermediate = try TestAuthority(
            "Intermediate", parent: root, excludedDomains: ["bad.test", ".other.test"])
        let names = [
            der(0x81, bytes("a@b.test")), der(0x82, bytes("*.b.test")), der(0x86, bytes("x://b.test:1/p")),
            der(0x87, [1, 2, 3, 4]),
        ]
        let leaf = try intermediate.issue("x", printableName: "y", encodedNames: der(0x30, Array(names.joined())))
        try root.pair.write(to: path, as: "root")
        return (
            try [leaf, intermediate.pair, root.pair].map { try PEMDocument(pemString: $0.certificate).derBytes },
            try TrustRoots(file: path + "/root.pem"),
            try [root.revocations([intermediate.pair]), intermediate.revocations([leaf])]
        )
    }
}
