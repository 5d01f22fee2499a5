import HTTPTransport
import NIOCore
import NIOEmbedded
import Testing

/// A connection that only has an account.
final class FakeConnection: MemoryOwner {
    let account: MemoryAccount
    var isWaitingForClient = true
    let delaysOthers = false
    private(set) var isEvicted = false

    init(_ budget: MemoryBudget, buffered: Int = 0, state: Int = 0) {
        account = MemoryAccount(budget: budget)
        account.register(self)
        account.addBuffered(buffered)
        account.addState(state)
    }

    deinit { account.close() }

    func closeImmediately() { isEvicted = true }
}

@Suite("One memory budget for several loops")
struct MemoryPoolTests {
    /// Two budgets of one pool, whose share for responses is 250 bytes. They have the same loop, which the pool does not know.
    private func withBudgets(maxBytes: Int = 1000, _ body: (MemoryBudget, MemoryBudget, EmbeddedEventLoop) -> Void) {
        let (pool, loop) = (MemoryPool(maxBytes: maxBytes), EmbeddedEventLoop())
        body(MemoryBudget(pool: pool, loop: loop), MemoryBudget(pool: pool, loop: loop), loop)
        loop.advanceTime(by: .seconds(2))
    }

    @Test func chargesOnOneLoopExhaustTheBudgetOfAnother() {
        withBudgets { first, second, _ in
            let connection = FakeConnection(first, buffered: 1100)
            #expect(second.isExhausted && second.ownUsedBytes == 0)
            connection.account.close()
            #expect(second.usedBytes == 0)
        }
    }

    @Test func hostsTakeTurnsOnAllLoopsWithoutTimeout() {
        withBudgets { first, second, loop in
            var (reservations, granted) = ([String: MemoryReservation](), [String]())
            for (name, budget) in [
                ("g:1", first), ("h:1", first), ("a:1", first), ("a:2", second), ("a:3", first), ("b:1", second),
            ] {
                reservations[name] = MemoryReservation(in: budget, for: .response, address: Array(name.utf8))
                _ = reservations[name]?.grow(to: 5000) {
                    granted.append(name)
                    reservations[name] = nil
                }
            }
            reservations["a:2"] = nil
            loop.advanceTime(by: .minutes(5))
            #expect(granted.isEmpty)
            (reservations["g:1"], reservations["h:1"]) = (nil, nil)
            loop.run()
            #expect(granted == ["a:1", "b:1", "a:3"])
        }
    }

    @Test func hostThatFillsTheShareDoesNotBlockAnother() {
        withBudgets { budget, _, _ in
            let all = ["a:1", "a:2", "a:3", "b:1", "b:2"].map {
                MemoryReservation(in: budget, for: .response, address: Array($0.utf8))
            }
            let results = all.map { $0.grow(to: 120) {} }
            #expect(results == [true, true, false, true, false])
        }
    }

    @Test func growingReservationsExceedTheShareOneAtATime() {
        withBudgets { budget, _, loop in
            var all = (0..<3).map { _ in MemoryReservation(in: budget, for: .response, address: []) }
            var resumed = 0
            let results = [80, 180].flatMap { bytes in all.map { $0.grow(to: bytes) { resumed += 1 } } }
            #expect(results == [true, true, true, true, false, false])
            let growsFurther = all[0].grow(to: 9000) {}
            #expect(growsFurther)
            for expected in 1...2 {
                all.removeFirst()
                loop.run()
                #expect(resumed == expected)
            }
        }
    }

    @Test func connectionWithTheMostStateIsEvictedWhenAnotherLoopFillsTheBudget() {
        withBudgets { first, second, loop in
            let connections = [
                FakeConnection(first, state: 50), FakeConnection(first, state: 440), FakeConnection(second, state: 300),
            ]
            loop.advanceTime(by: .seconds(1))
            #expect(connections.map(\.isEvicted) == [false, true, false])
        }
    }

    @Test func anonymousConnectionsAreEvictedBeforeLargerOneOfUser() {
        withBudgets(maxBytes: 1000 << 20) { first, second, loop in
            first.expectsCredentials = { true }
            let user = FakeConnection(first, state: 700 << 20)
            user.account.markAuthenticated()
            let strangers = (0..<40).map { FakeConnection($0 < 20 ? first : second, state: 25 << 20) }
            loop.run()
            #expect(!user.isEvicted && strangers.filter(\.isEvicted).count == 35)
        }
    }

    @Test(arguments: [(200, 0), (300, 44)])
    func connectionsThatOnlyLogInMayHoldHalfOfTheBudget(count: Int, evicted: Int) {
        withBudgets(maxBytes: 1 << 20) { first, second, loop in
            first.expectsCredentials = { true }
            let user = FakeConnection(first, buffered: 600_000)
            user.account.markAuthenticated()
            let fleet = (0..<count).map { FakeConnection($0 % 2 == 0 ? first : second, state: 2048) }
            let stranger = FakeConnection(first, state: 200_000)
            loop.run()
            #expect(!user.isEvicted && stranger.isEvicted && fleet.count(where: \.isEvicted) == evicted)
        }
    }

    @Test(arguments: [(1000, 3), (100_000, 0)])
    func slowReadersOfManyHostsKeepHalfOfTheShareWhileOthersWait(bytesPerSecond: Int, ended: Int) {
        withBudgets(maxBytes: 24 << 20) { budget, _, _ in
            let all = (0..<7).map { MemoryReservation(in: budget, for: .response, address: Array("\($0):1".utf8)) }
            func countTooSlow() -> Int {
                all.count { reservation in
                    (0..<60).contains { _ in
                        reservation.pace.transferredBytes += bytesPerSecond
                        return reservation.isTooSlow(isWaitingForClient: true)
                    }
                }
            }
            for reservation in all.dropLast() { _ = reservation.grow(to: 1 << 20) {} }
            #expect(countTooSlow() == 0)
            _ = all[6].grow(to: 1 << 20) {}
            #expect(countTooSlow() == ended)
        }
    }

    @Test func stalledConnectionIsEvictedButSlowOrWaitingOneIsNot() {
        withBudgets { budget, _, loop in
            let connections = (0..<3).map { _ in FakeConnection(budget, buffered: 100_000_000) }
            connections[2].isWaitingForClient = false
            for _ in 0..<60 {
                connections[1].account.recordTransfer(10_000)
                loop.advanceTime(by: .seconds(1))
            }
            #expect(connections.map(\.isEvicted) == [true, false, false])
        }
    }
}
