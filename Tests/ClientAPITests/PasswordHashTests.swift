import Testing

@testable import ClientAPI

@Suite("Password hashes")
struct PasswordHashTests {
    /// The password `secret` at the lowest cost, from Python's `hashlib.scrypt`.
    private let hash = Array(
        "$scrypt$ln=1,r=1,p=1$000102030405060708090a0b0c0d0e0f$7480df07162d231e5389814f2330eb017b52a558cc510bb5cb55d3ddbfabae3a"
            .utf8)

    @Test func correctPasswordMatches() { #expect(PasswordHash.matches(Array("secret".utf8), hash)) }

    /// A comparison that depends on too few bytes accepts some of these.
    @Test func noneOfManyWrongPasswordsMatches() {
        #expect((0..<4000).filter { PasswordHash.matches(Array("wrong\($0)".utf8), hash) }.isEmpty)
    }

    @Test func everyDigitOfTheKeyIsCompared() {
        for index in hash.indices.suffix(64) {
            var changed = hash
            changed[index] = changed[index] == UInt8(ascii: "0") ? UInt8(ascii: "1") : UInt8(ascii: "0")
            #expect(!PasswordHash.matches(Array("secret".utf8), changed), "digit \(index)")
        }
    }
}
