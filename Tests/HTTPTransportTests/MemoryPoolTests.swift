import NIOCore
import NIOPosix
import Testing

@testable import HTTPTransport

@Suite("One memory budget for several loops", .timeLimit(.minutes(1)))
struct MemoryPoolTests {
    private static let megabyte = 1 << 20
    private let loop = MultiThreadedEventLoopGroup.singleton.next()

    /// Two budgets of 12 MiB. They share a loop here, which the pool does not know.
    private func makeBudgets() -> (MemoryBudget, MemoryBudget) {
        let pool = MemoryPool()
        let budgets = (0..<2).map { _ in MemoryBudget(maxBytes: 12 * Self.megabyte, maxBodyBytes: Self.megabyte, loop: loop) }
        for budget in budgets { budget.join(pool) }
        return (budgets[0], budgets[1])
    }

    @Test func chargesOnOneLoopExhaustTheBudgetOfAnother() async throws {
        try await loop.submit {
            let (first, second) = makeBudgets()
            let account = MemoryAccount(budget: first)
            account.addBuffered(13 * Self.megabyte)
            #expect(second.isExhausted && second.ownUsedBytes == 0)
            account.close()
            #expect(second.usedBytes == 0)
        }.get()
    }

    @Test func reservationsAreGrantedInTheOrderOfArrivalOnAllLoops() async throws {
        let done = loop.makePromise(of: [String].self)
        loop.execute {
            let (first, second) = makeBudgets()
            var granted: [String] = []
            func reserve(_ name: String, in budget: MemoryBudget) -> MemoryReservation? {
                budget.reserve(Self.megabyte, for: .largeRequestBody, timeout: .minutes(1), isWanted: { true }) { _ in
                    granted.append(name)
                    if granted.count == 3 { done.succeed(granted) }
                }
            }
            let held = reserve("held", in: first)
            #expect(held != nil)
            #expect([reserve("a", in: second), reserve("b", in: first), reserve("c", in: second)].allSatisfy { $0 == nil })
            withExtendedLifetime(held) {}
        }
        #expect(try await done.futureResult.get() == ["a", "b", "c"])
    }

    @Test func connectionWithTheMostStateIsEvictedWhenAnotherLoopFillsTheBudget() async throws {
        let evicted = loop.makePromise(of: Int.self)
        loop.execute {
            let (first, second) = makeBudgets()
            for (budget, megabytes) in [(first, 10), (second, 3)] {
                let account = MemoryAccount(budget: budget)
                budget.register(account) {
                    evicted.succeed(megabytes)
                    account.close()
                }
                account.addState(megabytes * Self.megabyte)
            }
        }
        #expect(try await evicted.futureResult.get() == 10)
    }
}
