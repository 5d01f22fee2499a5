import TestSupport
import Testing

@testable import ReplicaCore

@Suite("Wait list")
struct WaitListTests {
    @Test("A waiter is removed only once")
    func waiterIsRemovedOnce() {
        var list = WaitList<String>(maxPending: 10)
        list.add(1, deadline: 5, "one")
        #expect(list.remove(2) == nil)
        #expect(list.remove(1) == "one")
        #expect(list.remove(1) == nil)
        #expect(list.removeExpired(at: 100).isEmpty)
        #expect(list.removeAll().isEmpty)
    }

    @Test("The list is full at its limit until a waiter is removed")
    func listIsFullAtLimitUntilWaiterIsRemoved() {
        var list = WaitList<Int>(maxPending: 2)
        list.add(1, deadline: 5, 1)
        #expect(!list.isFull)
        list.add(2, deadline: 5, 2)
        #expect(list.isFull && list.count == 2)
        _ = list.remove(1)
        #expect(!list.isFull && list.count == 1)
    }

    @Test("Waiters expire at their deadlines, in order and not earlier")
    func waitersExpireAtDeadlineInOrder() {
        var list = WaitList<UInt64>(maxPending: 100)
        for request: UInt64 in 1...10 { list.add(request, deadline: Int64(request) * 10, request) }
        _ = list.remove(3)
        #expect(list.removeExpired(at: 9).isEmpty)
        #expect(list.removeExpired(at: 50) == [1, 2, 4, 5])
        #expect(list.removeExpired(at: 50).isEmpty)
        #expect(list.remove(4) == nil, "a late result finds no waiter")
        #expect(list.removeAll() == [6, 7, 8, 9, 10])
        #expect(list.count == 0)
    }

    @Test("Under random use, every waiter is removed exactly once", arguments: 1...20)
    func everyWaiterIsRemovedExactlyOnceUnderRandomUse(seed: UInt64) {
        var generator = SeededGenerator(seed: seed)
        var list = WaitList<UInt64>(maxPending: .max)
        var removals: [UInt64: Int] = [:]
        var next: UInt64 = 1
        for now in Int64(0)..<4000 {
            for _ in 0..<Int.random(in: 0...3, using: &generator) {
                list.add(next, deadline: now + 50, next)
                next += 1
            }
            for _ in 0..<Int.random(in: 0...3, using: &generator) {
                let request = UInt64.random(in: 1...next, using: &generator)
                if let waiter = list.remove(request) { removals[waiter, default: 0] += 1 }
            }
            if now % 7 == 0 {
                for waiter in list.removeExpired(at: now) { removals[waiter, default: 0] += 1 }
            }
        }
        for waiter in list.removeAll() { removals[waiter, default: 0] += 1 }
        #expect(removals.count == Int(next) - 1, "seed \(seed)")
        #expect(removals.values.allSatisfy { $0 == 1 }, "seed \(seed)")
        #expect(list.count == 0)
    }
}
