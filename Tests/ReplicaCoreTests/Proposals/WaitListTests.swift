import Codec
import TestSupport
import Testing

@testable import ReplicaCore

@Suite("Wait list")
struct WaitListTests {
    @Test("A waiter is removed only once")
    func waiterIsRemovedOnce() {
        var list = WaitList<String>()
        list.add(1, deadline: MonotonicTime(5), "one")
        #expect(list.remove(2) == nil)
        #expect(list.remove(1) == "one")
        #expect(list.remove(1) == nil)
        #expect(list.removeExpired(at: MonotonicTime(100)).isEmpty)
        #expect(Array(list.removeAll()).isEmpty)
    }

    @Test("Waiters expire at their deadlines, in order and not earlier")
    func waitersExpireAtDeadlineInOrder() {
        var list = WaitList<UInt64>()
        for request: UInt64 in 1...10 { list.add(request, deadline: MonotonicTime(Int64(request) * 10), request) }
        _ = list.remove(3)
        #expect(list.removeExpired(at: MonotonicTime(9)).isEmpty)
        #expect(list.removeExpired(at: MonotonicTime(50)) == [1, 2, 4, 5])
        #expect(list.removeExpired(at: MonotonicTime(50)).isEmpty)
        #expect(list.remove(4) == nil, "a late result finds no waiter")
        #expect(Array(list.removeAll()) == [6, 7, 8, 9, 10])
        #expect(list.count == 0)
    }

    @Test("Under random use, every waiter is removed exactly once", arguments: 1...20)
    func everyWaiterIsRemovedExactlyOnceUnderRandomUse(seed: UInt64) {
        var generator = SeededGenerator(seed: seed)
        var list = WaitList<UInt64>()
        var removals: [UInt64: Int] = [:]
        var next: UInt64 = 1
        for now in Int64(0)..<4000 {
            for _ in 0..<Int.random(in: 0...3, using: &generator) {
                list.add(next, deadline: MonotonicTime(now + 50), next)
                next += 1
            }
            for _ in 0..<Int.random(in: 0...3, using: &generator) {
                let request = UInt64.random(in: 1...next, using: &generator)
                if let waiter = list.remove(request) { removals[waiter, default: 0] += 1 }
            }
            if now % 7 == 0 {
                for waiter in list.removeExpired(at: MonotonicTime(now)) { removals[waiter, default: 0] += 1 }
            }
        }
        for waiter in list.removeAll() { removals[waiter, default: 0] += 1 }
        #expect(removals.count == Int(next) - 1, "seed \(seed)")
        #expect(removals.values.allSatisfy { $0 == 1 }, "seed \(seed)")
        #expect(list.count == 0)
    }
}
