import Testing
import V2Store

@testable import ReplicaCore

@Suite("v2 watch hub")
struct V2WatchHubTests {
    private var hub = V2WatchHub(maxPending: 3)
    private let sink = Sink()

    private mutating func add(_ path: TreePath, isStream: Bool = false, since: UInt64 = 0) -> V2Watcher {
        let watcher = V2Watcher(hub.newToken(), path: path, recursive: true, isStream: isStream, since: since, sink: sink)
        hub.add(watcher)
        return watcher
    }

    private mutating func registered(_ path: TreePath, isStream: Bool = false, since: UInt64 = 0) -> V2Watcher {
        let watcher = add(path, isStream: isStream, since: since)
        var callbacks: [DeferredCallback] = []
        _ = hub.handleLookup(watcher.token, .nothing, at: 1, into: &callbacks)
        return watcher
    }

    private func event(_ index: UInt64, _ path: TreePath = "/w/k") -> Event {
        Event(
            .set, index: index, path: path, node: TreeNode(isDirectory: false, created: index, modified: index), previous: nil,
            time: 0)
    }

    private func describe(_ callbacks: [DeferredCallback]) -> [String] {
        callbacks.map {
            switch $0 {
            case .event(let watcher, let event, let isTwice):
                "\(watcher.token.number) event \(event.event.index)\(isTwice ? " twice" : "")"
            case .flush(let watcher): "\(watcher.token.number) flush"
            case .started(let watcher, let index): "\(watcher.token.number) started \(index)"
            case .cleared(let watcher, let oldest, _): "\(watcher.token.number) cleared \(oldest)"
            case .ended(let watcher): "\(watcher.token.number) ended"
            case .unavailable(let watcher, let reason): "\(watcher.token.number) \(reason)"
            default: "something else"
            }
        }
    }

    private mutating func dispatch(_ events: [Event]) -> [String] {
        var callbacks: [DeferredCallback] = []
        for event in events { hub.dispatch(event, isOnlyEvent: events.count == 1, into: &callbacks) }
        hub.flush(into: &callbacks)
        return describe(callbacks)
    }

    @Test("A rejected history lookup fails its watch, and cancelling a watch stops its scan")
    mutating func rejectedLookupFailsWatchAndCancelStopsScan() {
        let (rejected, gone) = (add("/w", since: 5), add("/w", since: 6))
        let lookup = FakeHost.Handle()
        gone.runningLookup = lookup
        var callbacks: [DeferredCallback] = []
        #expect(hub.handleRejectedLookup(rejected.token, into: &callbacks))
        #expect(describe(callbacks) == ["1 overloaded"])
        #expect(hub.cancel(rejected.token) == "/w" && hub.count == 0)
        #expect(gone.lookup.since == 6 && gone.lookup.path == "/w" && !lookup.isCancelled)
        #expect(hub.cancel(gone.token) == nil)
        #expect(lookup.isCancelled)
        #expect(!hub.handleRejectedLookup(gone.token, into: &callbacks))
    }

    @Test("Streams get every event with one flush per batch, and one-shot watchers get one event")
    mutating func streamsGetAllEventsAndOneShotWatchersGetOne() {
        _ = registered("/w", isStream: true)
        _ = registered("/w")
        _ = registered("/w", since: 8)
        #expect(dispatch([event(5)]) == ["1 event 5", "1 flush", "2 event 5"])
        #expect(dispatch([event(6), event(7)]) == ["1 event 6", "1 event 7", "1 flush"])
        #expect(dispatch([event(8), event(9)]) == ["1 event 8", "3 event 8", "1 event 9", "1 flush"])
        #expect(dispatch([event(10, "/x")]) == [])
        #expect(sink.calls.isEmpty, "the hub never calls a sink")
    }

    @Test("A watcher can be cancelled until its final callback has run, and its path is unwatched once")
    mutating func firedWatcherCanBeCancelledAndIsUnwatchedOnce() {
        let watcher = registered("/w")
        _ = dispatch([event(5)])
        #expect(hub.count == 1)
        #expect(hub.cancel(watcher.token) == "/w" && watcher.isClosed)
        #expect(hub.cancel(watcher.token) == nil)
        #expect(hub.count == 0)
    }

    @Test("A watcher that is cancelled during its lookup is not registered, and its path is unwatched")
    mutating func watcherCancelledDuringLookupIsNotRegistered() {
        let watcher = add("/w")
        #expect(hub.cancel(watcher.token) == nil && watcher.isClosed)
        var callbacks: [DeferredCallback] = []
        #expect(!hub.handleLookup(watcher.token, .nothing, at: 4, into: &callbacks))
        #expect(callbacks.isEmpty && hub.count == 0)
    }

    @Test("A result from the history ends the watch, even if it is a stream")
    mutating func historyResultEndsEvenAStream() {
        var callbacks: [DeferredCallback] = []
        let stream = add("/w", isStream: true, since: 2)
        let late = add("/w", since: 1)
        #expect(hub.handleLookup(stream.token, .event(event(2)), at: 4, into: &callbacks))
        #expect(hub.handleLookup(late.token, .cleared(oldest: 2), at: 4, into: &callbacks))
        #expect(describe(callbacks) == ["1 started 4", "1 event 2", "2 cleared 2"])
        #expect(dispatch([event(5)]) == [], "neither watcher gets new events")
        #expect(hub.cancel(stream.token) == "/w" && hub.cancel(late.token) == "/w")
    }

    @Test("After a snapshot, one-shot watchers are resubmitted without a second start, and streams end")
    mutating func snapshotResubmitsOneShotWatchersAndEndsStreams() {
        let one = registered("/w")
        let served = registered("/w")
        let stream = registered("/w", isStream: true)
        var callbacks: [DeferredCallback] = []
        _ = hub.cancel(served.token)
        let resubmitted = hub.resync(since: 9, into: &callbacks)
        #expect(describe(callbacks) == ["3 ended"])
        #expect(resubmitted.map(\.token) == [one.token] && one.since == 9)
        #expect(dispatch([event(9)]) == [], "the event will come from the history instead")
        callbacks = []
        #expect(hub.handleLookup(one.token, .nothing, at: 9, into: &callbacks))
        #expect(callbacks.isEmpty)
        #expect(dispatch([event(10)]) == ["1 event 10"])
        #expect(hub.cancel(stream.token) == "/w")
    }

    @Test("Pending watchers are bounded, and all are ended at shutdown")
    mutating func pendingWatchersAreBoundedAndEndedAtShutdown() {
        for _ in 0..<3 {
            #expect(!hub.isFull)
            _ = add("/w")
        }
        #expect(hub.isFull)
        var callbacks: [DeferredCallback] = []
        hub.endAll(into: &callbacks)
        #expect(describe(callbacks) == ["1 ended", "2 ended", "3 ended"])
    }
}
