import Background
import NIOEmbedded
import Primitives
import Testing

@Suite("Fair queues, semaphores and pools")
struct FairnessTests {
    @Test func workQueueMayChangeWhileItIsDrained() {
        let queue = WorkQueue<Int>()
        for number in 1...4 { queue.append(number) }
        var drained: [Int] = []
        while let number = queue.popFirst() {
            drained.append(number)
            if number == 1 { queue.append(5) }
            if number == 2 { queue.prepend(6) }
            if number == 6 { queue.removeAll(where: { $0 == 4 }) }
        }
        #expect(drained == [1, 2, 6, 3, 5])
    }

    /// Removing more than half of the elements also compacts the queue.
    @Test(arguments: [[], ["a1"], ["a2", "b1"], ["a2", "a3", "b1", "c1"]])
    func callersTakeTurnsWithoutRemovedElements(removed: [String]) {
        var queue = FairQueue<Substring, String>()
        let tickets = ["a1", "a2", "a3", "b1", "b2", "c1"].map { ($0, queue.append($0, from: $0.prefix(1))) }
        for (name, ticket) in tickets where removed.contains(name) {
            let results = [queue.remove(ticket), queue.remove(ticket)]
            #expect(results == [name, nil])
        }
        var served = ""
        while let first = queue.first, queue.popFirst() == first { served += first }
        #expect(
            served == [0: "a1b1c1a2b2a3", 1: "a2b1c1a3b2", 2: "a1b2c1a3", 4: "a1b2"][removed.count] && queue.isEmpty)
    }

    @Test func hostsTakeTurnsAndSoDoTheirConnections() {
        let loop = EmbeddedEventLoop()
        let semaphore = FairSemaphore(limit: 1)
        var permits: [Int: FairSemaphore.Permit] = [:]
        var granted: [Int] = []
        for (number, address) in ["a:1", "a:1", "a:1", "a:2", "gone:1", "b:1"].enumerated() {
            permits[number] = semaphore.acquire(from: Array(address.utf8), on: loop) { _ in
                granted.append(number)
                permits[number] = nil
            }
        }
        permits[4] = nil
        permits[0] = nil
        loop.run()
        #expect(granted == [1, 5, 3, 2])
    }

    @Test func hostThatHoldsAllPermitsDoesNotBlockAnother() {
        let loop = EmbeddedEventLoop()
        let semaphore = FairSemaphore(limit: 2, reserve: 2)
        var permits = ["a:1", "a:2", "a:3", "b:1", "b:2"].map {
            semaphore.acquire(from: Array($0.utf8), on: loop) { _ in }
        }
        #expect(permits.map(\.isGranted) == [true, true, false, true, false])
        permits.remove(at: 3)
        loop.run()
        #expect(permits.map(\.isGranted) == [true, true, false, true])
        while !permits.isEmpty { permits.removeLast() }
        loop.run()
    }

    @Test func poolRunsJobsInTurnsUnlessWithdrawn() async {
        let pool = BackgroundPool(name: "test", maxThreads: 1)
        let (names, output) = AsyncStream.makeStream(of: String.self)
        // Submitted from the only thread, so that none starts early.
        pool.submit {
            let withdrawals = ["a:1", "a:2", "a:3", "b:1"].map { name in
                pool.submit(from: Array(name.utf8)) { output.yield(name) }
            }
            output.yield("\(withdrawals[1]())")
        }
        #expect(await names.prefix(4).reduce(into: []) { $0.append($1) } == ["true", "a:1", "b:1", "a:3"])
    }
}
