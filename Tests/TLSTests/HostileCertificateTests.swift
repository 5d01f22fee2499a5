import NIOSSL
import TestCertificates
import TestSupport
import Testing

@testable import TLS

@Suite("Certificates that an attacker has made")
struct HostileCertificateTests {
    private let rules = ChainRules(purpose: .client, revocations: nil)

    private func parse(_ pem: String) throws -> ParsedCertificate {
        try ParsedCertificate(try #require(try NIOSSLCertificate.fromPEMBytes(Array(pem.utf8)).first), in: nil)
    }

    private func der(_ tag: UInt8, _ content: some Collection<UInt8>) -> [UInt8] {
        [tag, UInt8(content.count)] + content
    }

    /// Decoding a directory name takes quadratic time. This one could not be decoded at all.
    @Test func directoryNamesAreNotDecoded() throws {
        let names = der(0x30, der(0xa4, [0x05, 0x00]) + der(0x82, "a.test".utf8))
        #expect(try parse(TestAuthority().issue("x", encodedNames: names).certificate).info.dnsNames == ["a.test"])
    }

    @Test func longNameIsNotComparedWithManyConstraints() throws {
        let authority = try TestAuthority(excludedDomains: (0..<1000).map { "\($0).test" })
        func path(labels: Int) throws -> [ParsedCertificate] {
            let leaf = try authority.issue("x", hosts: [String(repeating: "a.", count: labels) + "example"])
            return try [leaf.certificate, authority.certificate].map(parse)
        }
        try rules.check(path(labels: 2))
        let long = try path(labels: 10_000)
        let error = try #require(throws: TLSError.self) { try rules.check(long) }
        #expect("\(error)".contains("too many names"))
    }

    /// The rules check no signatures, so that mutations reach them.
    @Test(arguments: UInt64(1)...4)
    func mutatedChainNeverTrapsAndLosesItsSignature(seed: UInt64) throws {
        let root = try TestAuthority()
        let intermediate = try TestAuthority(
            "Intermediate", parent: root, excludedDomains: ["bad.test", ".other.test"])
        let names =
            der(0x81, "a@b.test".utf8) + der(0x82, "*.b.test".utf8) + der(0x86, "x://b.test:1/p".utf8)
            + der(0x87, [1, 2, 3, 4])
        let leaf = try intermediate.issue("x", printableName: "y", encodedNames: der(0x30, names))
        let chain = try [leaf.certificate, intermediate.certificate, root.certificate].map(parse)
        try rules.check(chain)
        var random = SeededGenerator(seed: seed)
        var parsed = 0
        for _ in 0..<1000 {
            let index = random.pick([0, 1])
            var bytes = chain[index].der
            for _ in 0..<random.pick([1, 1, 2, 4]) {
                let offset = Int.random(in: bytes.indices, using: &random)
                let old = bytes[offset]
                bytes[offset] = random.pick([
                    old &+ 1, old &- 1, old ^ 0x80, 0, 0xff, UInt8.random(in: 0...255, using: &random),
                ])
            }
            guard let mutated = try? ParsedCertificate(der: bytes) else { continue }
            parsed += 1
            var path = chain
            path[index] = mutated
            try? rules.check(path)
            _ = (mutated.info.matchesHost("a.b.test"), chain[0].document.isSigned(by: mutated))
            if mutated.document.contents.encoded != chain[index].document.contents.encoded {
                #expect(!mutated.document.isSigned(by: chain[index + 1]))
            }
        }
        #expect(parsed > 100)
    }
}
