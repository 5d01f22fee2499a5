import HTTPTransport
import NIOCore
import NIOEmbedded
import Testing

@Suite("Shares of the client memory")
struct MemoryShareTests {
    private let budget = MemoryBudget(maxBytes: 64 << 20)
    private let channel = EmbeddedChannel()

    /// A call on a new connection.
    private func call(of user: String? = nil) -> MemoryAccount {
        let account = MemoryAccount(ConnectionMemory(budget, of: channel))
        account.identify(as: user.map { Array($0.utf8) })
        return account
    }

    /// Takes all that the caller can get.
    private func fill(_ use: MemoryAccount.Use, as user: String?, bytes: Int = 1 << 20) -> [MemoryAccount] {
        (0..<(128 << 20) / bytes).map { _ in call(of: user) }.filter { $0.reserve(use, bytes) }
    }

    private func runGrants() { channel.embeddedEventLoop.advanceTime(by: .milliseconds(100)) }

    private func isEnded(_ account: MemoryAccount, bytesPerSecond: Int, isWaitingForClient: Bool = true) -> Bool {
        (0..<20).contains { _ in
            account.recordTransfer(bytesPerSecond)
            return account.blocksOthers(isWaitingForClient: isWaitingForClient)
        }
    }

    @Test(arguments: [MemoryAccount.Use.call, .watches, .response])
    func userHasRoomAfterOthersHaveTakenAllThatTheyCan(use: MemoryAccount.Use) {
        budget.hasUsers.store(true, ordering: .relaxed)
        let held = [nil, "a", "b", "c"].map { fill(use, as: $0) }
        #expect(held[0].count <= 16 && held.joined().count <= 64)
        let (user, login) = (call(of: "honest"), call())
        #expect(user.reserve(use, 1 << 20) && login.reserve(use, 4000))
        for account in held.joined() + [user, login] { account.close() }
        #expect(budget.usedBytes == 0)
    }

    @Test func freedMemoryGoesToTheConnectionThatWantsLeast() {
        let held = fill(.response, as: "a")
        let connection = ConnectionMemory(budget, of: channel, commonName: Array("a".utf8))
        let waiting = (0..<10).map { _ in MemoryAccount(connection) } + [call(of: "a")]
        var granted: [Int] = []
        for (number, account) in waiting.enumerated() { _ = account.reserve(.response, 1 << 20) { granted.append(number) } }
        for account in held.prefix(7) { account.close() }
        runGrants()
        #expect(granted.first == 10 && granted.count < 4)
        for account in waiting + held { account.close() }
        runGrants()
        #expect(granted.count < 4 && budget.usedBytes == 0)
    }

    @Test func responsesAboveTheBudgetAreServedOneAtATimeAndDelayNoOther() {
        let (first, second, third, small) = (call(of: "a"), call(of: "a"), call(of: "b"), call(of: "a"))
        var granted: [String] = []
        #expect(first.reserve(.response, 100 << 20))
        _ = second.reserve(.response, 100 << 20) { granted.append("a") }
        _ = third.reserve(.response, 100 << 20) { granted.append("b") }
        #expect(small.reserve(.response, 20 << 20))
        for (ended, expected) in [(first, ["b"]), (third, ["b", "a"])] {
            ended.close()
            runGrants()
            #expect(granted == expected)
        }
    }

    @Test func newClaimDoesNotWaitForAllOlderOnesOfItsCaller() {
        let calls = (0..<20).map { _ in call() }
        var granted: [Int] = []
        for (number, account) in calls.enumerated() {
            _ = account.reserve(.request, 100 << 20) {
                granted.append(number)
                account.close()
            }
        }
        calls[0].close()
        runGrants()
        #expect(granted.prefix(4) == [19, 1, 2, 3])
    }

    @Test func callsThatHoldRequestsAndNeedMoreAllFinish() {
        for account in fill(.request, as: "a").filter({ $0.reserve(.response, 8 << 20, orLater: $0.close) }) { account.close() }
        runGrants()
        #expect(budget.usedBytes == 0)
    }

    @Test func onlyAStalledCallInTheWayOfAWaitingOneIsEnded() {
        let (modest, waiting) = (call(of: "modest"), call(of: "a"))
        #expect(modest.reserve(.response, 1 << 20))
        let held = fill(.response, as: "a")
        #expect(!isEnded(held[0], bytesPerSecond: 0))
        _ = waiting.reserve(.response, 1 << 20) {}
        #expect(isEnded(held[0], bytesPerSecond: 0) && isEnded(held[1], bytesPerSecond: 1000))
        #expect(!isEnded(held[2], bytesPerSecond: 10_000) && !isEnded(held[3], bytesPerSecond: 0, isWaitingForClient: false))
        #expect(!isEnded(modest, bytesPerSecond: 0))
    }

    @Test func sharedBufferIsChargedOnceUntilItsLastHolderHasSentIt() {
        let event = ByteBuffer(repeating: 0, count: 1 << 20)
        var pieces = (0..<500).compactMap { call(of: "\($0 % 100)").share(event) }
        #expect(pieces.count == 500 && budget.usedBytes == event.allocatedBytes)
        pieces.removeFirst(499)
        #expect(budget.usedBytes == event.allocatedBytes)
        pieces.removeAll()
        #expect(budget.usedBytes == 0)
    }
}
