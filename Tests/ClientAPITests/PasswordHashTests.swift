import Testing

@testable import APICommon

@Suite("Password hashes")
struct PasswordHashTests {
    private let format = PasswordHash(cost: 4)
    /// The password `secret` at the lowest cost, from Go's bcrypt.
    private let hash = Array("$2a$04$naEN857FazXqUV7bFVvTHescYRfHd9qvXtz101m2XHCBI7ixq/G9q".utf8)

    @Test func correctPasswordMatches() { #expect(format.matches(Array("secret".utf8), hash)) }

    /// A comparison that depends on too few bytes accepts some of these.
    @Test func noneOfManyWrongPasswordsMatches() {
        #expect((0..<4000).filter { format.matches(Array("wrong\($0)".utf8), hash) }.isEmpty)
    }

    /// The hashes are from Go's bcrypt. libxcrypt's own `$2a$` gives another result for the second password.
    @Test(
        "etcd's hashes match their password and no other",
        arguments: [
            (Array("secret".utf8), "$2a$04$naEN857FazXqUV7bFVvTHescYRfHd9qvXtz101m2XHCBI7ixq/G9q"),
            ([0xff, 0xff, 0xa3], "$2a$04$atToh3NeFHxL8pTpYoSSIus34negpDX3FFTWwo4PlKLTrKGmUdMPm"),
        ])
    func hashOfEtcdMatches(password: [UInt8], text: String) {
        let hash = Array(text.utf8)
        #expect(format.matches(password, hash))
        for other in [password + [1], password + [0], password + [0, 1], Array(password.dropLast())] {
            #expect(!format.matches(other, hash), "\(other)")
        }
        for index in hash.indices.suffix(31) {
            var changed = hash
            changed[index] = changed[index] == UInt8(ascii: "a") ? UInt8(ascii: "b") : UInt8(ascii: "a")
            #expect(!format.matches(password, changed), "character \(index)")
        }
    }

    @Test func hashOfEtcdIgnoresBytesAfter72() {
        let hash = Array("$2a$04$k4NQ4xpaQoXn5DXzYQ/WaOqvfqURkb9Z0wq6TOajWkcH2E36CtkYa".utf8)
        let matching = [71, 72, 73, 1000].filter {
            format.matches(Array(repeating: UInt8(ascii: "x"), count: $0), hash)
        }
        #expect(matching == [72, 73, 1000])
    }

    @Test func emptyPasswordDoesNotMatchItsHash() {
        let hash = Array("$2a$04$/opc6nCNBY1OHokJjpqiCuMrtslWre4uFa6tEumqPet4YcVw3cX0K".utf8)
        #expect(!format.matches([], hash) && !format.matches([0], hash))
    }

    /// The password `secret` in DES, which crypt(3) would accept, and a cost that would take days.
    @Test(arguments: ["abNANd1rDfiNc", "$2a$31$naEN857FazXqUV7bFVvTHescYRfHd9qvXtz101m2XHCBI7ixq/G9q", "", "$2a$04$"])
    func otherHashMatchesNothing(text: String) { #expect(!format.matches(Array("secret".utf8), Array(text.utf8))) }

    @Test func passwordThatBcryptWouldTruncateIsRejected() {
        let longest = [UInt8](repeating: 1, count: 72)
        #expect(
            PasswordHash.rejection(of: longest) == nil && format.make(longest)?.starts(with: "$2a$04$".utf8) == true)
        for password in [longest + [1], [1, 0, 2]] {
            #expect(PasswordHash.rejection(of: password) != nil && format.make(password) == nil)
        }
    }

    @Test func invalidCostSelectsTheDefault() {
        #expect([0, 3, 4, 31, 32].map { PasswordHash(cost: $0).cost } == [10, 10, 4, 31, 10])
    }
}
