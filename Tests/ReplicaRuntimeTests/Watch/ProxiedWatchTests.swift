import MVCC
import NIOCore
import NIOPosix
import ReplicaCore
import ReplicaRuntime
import TestSupport
import Testing

@Suite("v3 watches on a connection loop")
struct ProxiedWatchTests {
    private let directory: TemporaryDirectory

    init() throws { directory = try TemporaryDirectory() }

    /// Accepts two deliveries at a time, so that the replica keeps sending events that must be dropped.
    private final class SlowSink: MVCCWatchSink {
        var resume: () -> Void = {}
        private let loop: any EventLoop
        private let caughtUp: EventLoopPromise<[Int64: [Int64]]>
        private var revisions: [Int64: [Int64]] = [:]
        private var remaining = 2
        private var isResumeScheduled = false

        init(_ caughtUp: EventLoopPromise<[Int64: [Int64]]>, on loop: any EventLoop) {
            self.caughtUp = caughtUp
            self.loop = loop
        }

        var acceptsEvents: Bool {
            if remaining > 0 || isResumeScheduled { return remaining > 0 }
            isResumeScheduled = true
            loop.assumeIsolated().scheduleTask(in: .milliseconds(3)) { [self] in
                remaining = 2
                isResumeScheduled = false
                resume()
            }
            return false
        }

        func events(_ events: [SharedMVCCEvent], watch: Int64, revision: Int64?) {
            #expect(remaining > 0)
            remaining -= 1
            revisions[watch, default: []] += events.map(\.event.state.modified)
        }

        func progress(watch: Int64?, revision: Int64) { caughtUp.succeed(revisions) }
        func created(watch: Int64, revision: Int64) {}
        func hold(_ events: [SharedMVCCEvent], watch: Int64) {}
        func endHolding(watch: Int64, sendingAt revision: Int64?) {}
        func cancelled(watch: Int64, compacted: Int64?, revision: Int64) {}
        func flush() {}
        func ended(_ reason: Unavailable) { caughtUp.fail(reason) }
    }

    @Test(.timeLimit(.minutes(2)))
    func slowSinkGetsEveryEventOnceBeforeItsProgressNotification() async throws {
        let host = try await TestReplica(directory.file("data"))
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let link = try await host.loop.submit { try host.service.link(to: loop) }.get()
        let caughtUp = loop.makePromise(of: [Int64: [Int64]].self)
        let watches: Int64 = 5
        let puts: Int64 = 100
        loop.execute {
            let proxy = ReplicaProxy(link)
            let sink = SlowSink(caughtUp, on: loop)
            let stream = proxy.openWatches(sink)
            sink.resume = { proxy.resume(stream) }
            for id in 0..<watches { proxy.add(MVCCWatch(id: id, range: KeyRange([1])), to: stream) }
            func put(_ remaining: Int64) {
                if remaining == 0 { return proxy.requestProgress(of: stream) }
                proxy.propose(.operation(.put(PutRequest(key: [1], value: [2]))), client: [3]) { result in
                    if case .done(_, let revision) = result { #expect(proxy.revisions.current >= revision) }
                    put(remaining - 1)
                }
            }
            put(puts)
        }
        let received = try await caughtUp.futureResult.get()
        for id in 0..<watches { #expect(received[id] == Array(2...puts + 1)) }
        try await host.stop()
    }

    /// Counts the deliveries between flushes, up to a progress notification.
    private final class BurstSink: MVCCWatchSink {
        let acceptsEvents = true
        private let caughtUp: EventLoopPromise<[Int]>
        private var bursts = [0]

        init(_ caughtUp: EventLoopPromise<[Int]>) { self.caughtUp = caughtUp }

        func events(_ events: [SharedMVCCEvent], watch: Int64, revision: Int64?) { bursts[bursts.count - 1] += 1 }
        func flush() { bursts.append(0) }
        func progress(watch: Int64?, revision: Int64) { caughtUp.succeed(bursts) }
        func created(watch: Int64, revision: Int64) {}
        func hold(_ events: [SharedMVCCEvent], watch: Int64) {}
        func endHolding(watch: Int64, sendingAt revision: Int64?) {}
        func cancelled(watch: Int64, compacted: Int64?, revision: Int64) {}
        func ended(_ reason: Unavailable) { caughtUp.fail(reason) }
    }

    @Test(.timeLimit(.minutes(2)))
    func replaysOfOneStreamHaveLimitedBytesInFlight() async throws {
        let host = try await TestReplica(directory.file("data"))
        _ = await host.change(.operation(.put(PutRequest(key: [1], value: Array(repeating: 0, count: 100_000)))))
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let link = try await host.loop.submit { try host.service.link(to: loop) }.get()
        let caughtUp = loop.makePromise(of: [Int].self)
        loop.execute {
            let proxy = ReplicaProxy(link)
            let stream = proxy.openWatches(BurstSink(caughtUp))
            for id: Int64 in 0..<12 {
                var watch = MVCCWatch(id: id, range: KeyRange([1]))
                watch.since = 2
                proxy.add(watch, to: stream)
            }
            proxy.requestProgress(of: stream)
        }
        let bursts = try await caughtUp.futureResult.get()
        #expect(bursts.reduce(0, +) == 12 && bursts.allSatisfy { $0 <= 3 })
        try await host.stop()
    }

    /// Accepts nothing after a large revision, until a moment after it has been asked.
    private final class StallingSink: MVCCWatchSink {
        var resume: () -> Void = {}
        private let loop: any EventLoop
        private let received: EventLoopPromise<[Int]>
        private var counts: [Int] = []
        private var held = 0
        private var isStalled = false

        /// - Parameter received: The number of events in each of the first two large revisions.
        init(_ received: EventLoopPromise<[Int]>, on loop: any EventLoop) {
            self.received = received
            self.loop = loop
        }

        var acceptsEvents: Bool {
            guard isStalled else { return true }
            loop.assumeIsolated().scheduleTask(in: .milliseconds(3)) { [self] in
                isStalled = false
                resume()
            }
            return false
        }

        func hold(_ events: [SharedMVCCEvent], watch: Int64) {
            #expect(!isStalled)
            held += events.count
        }

        func endHolding(watch: Int64, sendingAt revision: Int64?) {
            counts.append(held)
            held = 0
            isStalled = true
            if counts.count == 2 { received.succeed(counts) }
        }

        func events(_ events: [SharedMVCCEvent], watch: Int64, revision: Int64?) {
            received.fail(TestReplica.Unexpected())
        }
        func progress(watch: Int64?, revision: Int64) {}
        func created(watch: Int64, revision: Int64) {}
        func cancelled(watch: Int64, compacted: Int64?, revision: Int64) {}
        func flush() {}
        func ended(_ reason: Unavailable) { received.fail(reason) }
    }

    @Test(.timeLimit(.minutes(3)))
    func nextLargeRevisionWaitsUntilTheSinkAcceptsEvents() async throws {
        let host = try await TestReplica(directory.file("data"))
        let prefixes: [UInt8] = [1, 2]
        let txns: UInt8 = 125
        let putsPerTxn: UInt8 = 120
        for prefix in prefixes {
            for txn in 0..<txns {
                let puts = (0..<putsPerTxn).map { MVCC.Operation.put(PutRequest(key: [prefix, txn, $0], value: [])) }
                _ = await host.change(.operation(.txn(Txn(success: puts))))
            }
        }
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let link = try await host.loop.submit { try host.service.link(to: loop) }.get()
        let received = loop.makePromise(of: [Int].self)
        loop.execute {
            let proxy = ReplicaProxy(link)
            let sink = StallingSink(received, on: loop)
            let stream = proxy.openWatches(sink)
            sink.resume = { proxy.resume(stream) }
            proxy.add(MVCCWatch(id: 0, range: KeyRange([1], .open)), to: stream)
            for prefix in prefixes {
                proxy.propose(
                    .operation(.delete(DeleteRequest(KeyRange([prefix], .before([prefix + 1]))))), client: [3]
                ) { _ in }
            }
        }
        #expect(try await received.futureResult.get() == prefixes.map { _ in Int(txns) * Int(putsPerTxn) })
        try await host.stop()
    }
}
