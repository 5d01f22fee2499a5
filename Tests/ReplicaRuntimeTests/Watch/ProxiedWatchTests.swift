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
            (self.caughtUp, self.loop) = (caughtUp, loop)
        }

        var acceptsEvents: Bool {
            if remaining > 0 || isResumeScheduled { return remaining > 0 }
            isResumeScheduled = true
            loop.assumeIsolated().scheduleTask(in: .milliseconds(3)) { [self] in
                (remaining, isResumeScheduled) = (2, false)
                resume()
            }
            return false
        }

        func events(_ events: [SharedMVCCEvent], watch: Int64, revision: Int64) {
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
        let (watches, puts): (Int64, Int64) = (5, 100)
        loop.execute {
            let (proxy, sink) = (ReplicaProxy(link), SlowSink(caughtUp, on: loop))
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
}
