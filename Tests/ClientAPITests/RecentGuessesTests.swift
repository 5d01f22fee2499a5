import NIOCore
import Testing

@testable import APICommon

@Suite("Hosts that guess passwords")
struct RecentGuessesTests {
    private var guesses = RecentGuesses<String>()

    private mutating func add(_ password: String, from address: String) {
        guesses.add(password, of: [1], from: Array(address.utf8), at: .uptimeNanoseconds(0))
    }

    private func mustWait(_ address: String, user: UInt8 = 1, seconds: Int64 = 0) -> Bool {
        guesses.hasOther(
            than: "right", of: [user], from: Array(address.utf8), at: .uptimeNanoseconds(0) + .seconds(seconds))
    }

    @Test mutating func guessDelaysOnlyItsHostAndUserForOneSecond() {
        add("right", from: "a:1")
        #expect(!mustWait("a:1"))
        add("wrong", from: "a:1")
        add("right", from: "a:1")
        #expect(mustWait("a:2"))
        #expect(!mustWait("b:1") && !mustWait("a:1", user: 2) && !mustWait("a:1", seconds: 1))
    }

    @Test mutating func furtherAddressesGiveNoFurtherGuesses() {
        for host in 0..<RecentGuesses<String>.maxHosts { add("wrong", from: "\(host):1") }
        #expect(mustWait("new:1") && !mustWait("new:1", user: 2) && !mustWait("new:1", seconds: 1))
    }
}
