import Testing
import V2Store

@testable import ReplicaCore

@Suite("v2 watches")
struct V2WatchesTests {
    private let fixture = WatchFixture { $0.watchSliceCost = 200 }
    private var watches: V2Watches { fixture.replica.v2Watches }
    private var host: FakeHost { fixture.host }

    /// - Parameter lookup: Nil to leave the lookup running.
    private func watch(isStream: Bool = false, since: UInt64 = 0, lookup: EventLookup? = .nothing) -> (
        sink: Sink, token: WatchToken
    ) {
        let sink = Sink()
        let token = watches.watch("/w", recursive: true, isStream: isStream, since: since, sink: sink)
        if let lookup { watches.handleLookup(token, "/w", lookup, at: 1) }
        fixture.runSlices()
        return (sink, token)
    }

    private func event(_ index: UInt64) -> Event {
        Event(
            .set, index: index, path: "/w/k", node: TreeNode(isDirectory: false, created: index, modified: index),
            previous: nil,
            time: 0)
    }

    private func apply(_ indexes: UInt64...) { fixture.apply(indexes.map { .event(event($0)) }) }

    @Test func rejectedLookupFailsWatch() {
        let (sink, token) = watch(since: 5, lookup: nil)
        watches.handleRejectedLookup(token, "/w")
        #expect(sink.calls == ["unavailable"] && host.unwatched == ["/w"])
    }

    @Test func streamsGetAllEventsAndOneShotWatchersGetOne() {
        let stream = watch(isStream: true)
        let once = watch()
        let later = watch(since: 8)
        apply(6, 7)
        #expect(stream.sink.calls == ["started", "push", "push", "flush"] && later.sink.calls == ["started"])
        apply(8, 9)
        for watch in [once, later] { #expect(watch.sink.calls == ["started", "push", "flush"]) }
        watches.cancel(once.token)
        #expect(host.unwatched.count == 2 && watches.count == 1)
    }

    @Test func watcherCancelledDuringLookupIsNotRegisteredAndIsUnwatchedOnce() {
        let (sink, token) = watch(lookup: nil)
        watches.cancel(token)
        watches.handleLookup(token, "/w", .nothing, at: 4)
        #expect(host.lookups[0].handle.isCancelled && sink.calls.isEmpty && host.unwatched == ["/w"])
    }

    @Test func historyResultEndsEvenAStream() {
        let stream = watch(isStream: true, since: 2, lookup: .event(event(2)))
        let late = watch(since: 1, lookup: .cleared(oldest: 2))
        apply(5)
        #expect(
            stream.sink.calls == ["started", "push", "flush"] && late.sink.calls == ["cleared"]
                && host.unwatched.count == 2)
    }

    @Test func snapshotResubmitsOneShotWatchersAndEndsStreams() {
        let once = watch()
        let stream = watch(isStream: true)
        watches.resync(since: 9)
        apply(9)
        watches.handleLookup(once.token, "/w", .nothing, at: 9)
        #expect(
            stream.sink.calls == ["started", "ended"] && once.sink.calls == ["started"]
                && host.lookups.last?.request.since == 9)
        apply(10)
        #expect(once.sink.calls == ["started", "push", "flush"])
    }

    @Test func pendingWatchersAreEndedAtShutdown() {
        let all = (0..<4).map { _ in watch(lookup: nil) }
        watches.endAll()
        #expect(all.flatMap(\.sink.calls) == ["ended", "ended", "ended", "ended"])
    }

    @Test func fanOutIsSlicedAndSkipsAWatcherThatIsCancelledMeanwhile() {
        let all = (0..<500).map { _ in watch(isStream: true) }
        apply(5, 6)
        watches.cancel(all[499].token)
        #expect(fixture.runSlices() > 4 && all[499].sink.calls == ["started"])
        #expect(all.dropLast().allSatisfy { $0.sink.calls == ["started", "push", "push", "flush"] })
    }
}
