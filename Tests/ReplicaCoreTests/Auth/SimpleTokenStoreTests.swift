import Auth
import Codec
import TestSupport
import Testing

@testable import ReplicaCore

@Suite("Simple token store")
struct SimpleTokenStoreTests {
    private let authStore = V3AuthStore(
        isEnabled: true, revision: 2, users: [V3User(name: [1], password: [9])], roles: [])

    @Test("A token expires after its idle timeout, which each use resets")
    func tokenExpiresWhenIdleAndUseRenewsIt() {
        var tokens = SimpleTokenStore(timeToLive: 300)
        tokens.add(V3User(name: [1], password: [9]), digest: [7], at: .zero)
        #expect(
            tokens.user([7], authStore, at: MonotonicTime(299)) == [1]
                && tokens.user([7], authStore, at: MonotonicTime(598)) == [1]
                && tokens.user([8], authStore, at: MonotonicTime(598)) == nil)
        #expect(
            tokens.user([7], authStore, at: MonotonicTime(898)) == nil
                && tokens.user([7], authStore, at: MonotonicTime(600)) == nil)
    }

    @Test("A token becomes invalid when its user's password changes or the user is deleted")
    func tokenIsInvalidAfterPasswordChangeOrUserDeletion() {
        var tokens = SimpleTokenStore(timeToLive: 300)
        tokens.add(V3User(name: [1], password: [8]), digest: [7], at: .zero)
        tokens.add(V3User(name: [2], password: [9]), digest: [6], at: .zero)
        #expect(
            tokens.user([7], authStore, at: MonotonicTime(1)) == nil
                && tokens.user([6], authStore, at: MonotonicTime(1)) == nil && tokens.count == 0)
    }

    @Test("A full store evicts unused tokens and keeps those in use")
    func fullStoreEvictsUnusedTokens() {
        var tokens = SimpleTokenStore(timeToLive: 1 << 40)
        for number in 0..<Soak.count(70_000, soak: 200_000) {
            let digest = withUnsafeBytes(of: number) { Array($0) }
            tokens.add(V3User(name: [1], password: [9]), digest: digest, at: MonotonicTime(Int64(number)))
            if number % 1000 == 0 {
                let first = withUnsafeBytes(of: 0) { Array($0) }
                #expect(tokens.user(first, authStore, at: MonotonicTime(Int64(number))) == [1])
            }
        }
        #expect(tokens.count <= 65_536)
    }
}
