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
        let user = call(of: "honest")
        let login = call()
        #expect(user.reserve(use, 1 << 20) && login.reserve(use, 4000))
        for account in held.joined() + [user, login] { account.close() }
        #expect(budget.usedBytes == 0)
    }

    @Test func freedMemoryGoesToTheConnectionThatWantsLeast() {
        let held = fill(.response, as: "a")
        let connection = ConnectionMemory(budget, of: channel, commonName: Array("a".utf8))
        let waiting = (0..<10).map { _ in MemoryAccount(connection) } + [call(of: "a")]
        var granted: [Int] = []
        for (number, account) in waiting.enumerated() {
            _ = account.reserve(.response, 1 << 20) { granted.append(number) }
        }
        for account in held.prefix(7) { account.close() }
        runGrants()
        #expect(granted.first == 10 && granted.count < 4)
        for account in waiting + held { account.close() }
        runGrants()
        #expect(granted.count < 4 && budget.usedBytes == 0)
    }

    @Test func responsesAboveTheBudgetAreServedOneAtATimeAndDelayNoOther() {
        let first = call(of: "a")
        let second = call(of: "a")
        let third = call(of: "b")
        let small = call(of: "a")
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

    @Test func smallResponsePassesTheWaitingListsOfItsConnection() {
        let connection = ConnectionMemory(budget, of: channel)
        let lists = (0..<100).map { _ in MemoryAccount(connection) }
        for list in lists { _ = list.reserve(.response, 1 << 20) {} }
        #expect(lists[99].isWaiting(for: .response))
        #expect(MemoryAccount(connection).reserve(.response, 100_000))
    }

    @Test func callsThatHoldRequestsAndNeedMoreAllFinish() {
        for account in fill(.request, as: "a").filter({ $0.reserve(.response, 8 << 20, orLater: $0.close) }) {
            account.close()
        }
        runGrants()
        #expect(budget.usedBytes == 0)
    }

    @Test func onlyAStalledCallInTheWayOfAWaitingOneIsEnded() {
        let modest = call(of: "modest")
        let waiting = call(of: "a")
        #expect(modest.reserve(.response, 1 << 20))
        let held = fill(.response, as: "a")
        #expect(!isEnded(held[0], bytesPerSecond: 0))
        _ = waiting.reserve(.response, 1 << 20) {}
        #expect(isEnded(held[0], bytesPerSecond: 0) && isEnded(held[1], bytesPerSecond: 1000))
        #expect(
            !isEnded(held[2], bytesPerSecond: 10_000) && !isEnded(held[3], bytesPerSecond: 0, isWaitingForClient: false)
        )
        #expect(!isEnded(modest, bytesPerSecond: 0))
    }

    @Test func noCallIsEndedForTheSakeOfItsOwnConnection() {
        let connection = ConnectionMemory(budget, of: channel)
        let held = (0..<12).map { _ in MemoryAccount(connection) }.filter { $0.reserve(.response, 10 << 20) {} }
        #expect(!MemoryAccount(connection).reserve(.watches, 100 << 20))
        #expect((2..<12).contains(held.count) && !held.contains { isEnded($0, bytesPerSecond: 0) })
        _ = call().reserve(.response, 30 << 20) {}
        #expect(held.allSatisfy { isEnded($0, bytesPerSecond: 0) })
    }

    @Test(arguments: [MemoryAccount.Use.call, .input, .watches, .response, .output])
    func onlyUsersGainFromMemoryAboveTheBase(use: MemoryAccount.Use) {
        func taken(of mebibytes: Int, by user: String) -> Int {
            let budget = MemoryBudget(maxBytes: mebibytes << 20, baseBytes: 64 << 20)
            budget.hasUsers.store(true, ordering: .relaxed)
            let calls = (0..<300).map { _ in
                MemoryAccount(ConnectionMemory(budget, of: channel, commonName: Array(user.utf8)))
            }
            return calls.prefix { use == .input || use == .output ? $0.charge(use, 1 << 20) : $0.reserve(use, 1 << 20) }
                .count
        }
        #expect(taken(of: 4096, by: "") == taken(of: 64, by: ""))
        #expect(taken(of: 4096, by: "a") == 300 && taken(of: 64, by: "a") < 64)
    }

    @Test(arguments: [false, true])
    func hostsExceedTheBaseOnlyOnceAuthenticationIsKnownToBeOff(isOpenToAll: Bool) {
        let budget = MemoryBudget(maxBytes: 4 << 30, baseBytes: 64 << 20)
        _ = budget.tick(on: channel.eventLoop, isOpenToAll: isOpenToAll)
        #expect(MemoryAccount(ConnectionMemory(budget, of: channel)).reserve(.watches, 100 << 20) == isOpenToAll)
    }

    @Test func lateCallerDoesNotWaitForACrowdOfSlowReaders() {
        #expect(!budget.tick(on: channel.eventLoop))
        let calls = (0...100).map { call(of: "\($0)") }
        var granted: [Int] = []
        for arrivals in [0..<100, 100..<101] {
            for number in arrivals { _ = calls[number].reserve(.response, 1 << 20) { granted.append(number) } }
            for _ in 0..<10 {
                #expect(budget.tick(on: channel.eventLoop))
                runGrants()
            }
        }
        #expect(granted == [99, 100] && budget.usedBytes < budget.maxBytes && budget.waitSecondsTotal == 20)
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
