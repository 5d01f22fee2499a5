import MVCC
import ReplicaCore
import ReplicaRuntime
import TestSupport
import Testing

@Suite("v3 watches on a running replica")
struct V3WatchServiceTests {
    private let directory: TemporaryDirectory

    init() throws { directory = try TemporaryDirectory() }

    @Test("Progress that is requested between events arrives after all of them, even under backpressure")
    func progressFollowsAllEventsUnderBackpressure() async throws {
        let host = try await TestReplica(directory.file("data"))
        let key = Array("k".utf8)
        let sink = PausableSink()
        try await host.onLoop {
            let stream = host.service.openWatches(sink)
            for id in 1...2 { host.service.add(MVCCWatch(id: Int64(id), range: KeyRange(key)), to: stream) }
            sink.onFirstEvents = {
                sink.acceptsEvents = false
                host.service.requestProgress(of: stream)
            }
            sink.resume = {
                sink.acceptsEvents = true
                host.service.resume(stream)
            }
        }
        try await eventually { try await host.onLoop { sink.calls.count } == 2 }
        for value in 1...3 { _ = await host.change(.operation(.put(PutRequest(key: key, value: [UInt8(value)])))) }
        #expect(try await host.onLoop { sink.calls } == ["created 1", "created 2", "1: 2"])
        try await host.onLoop { sink.resume() }
        try await eventually { try await host.onLoop { sink.calls.last } == "progress 4" }
        let calls = try await host.onLoop { sink.calls }
        for watch in 1...2 {
            let received = calls.filter { $0.hasPrefix("\(watch): ") }.joined(separator: " ").replacing(
                "\(watch): ", with: "")
            #expect(received == "2 3 4", "\(calls)")
        }
        #expect(calls.filter { $0.hasPrefix("progress") }.count == 1)
        try await host.stop()
    }

    @Test("An idle watch gets no progress notification while the stream's progress waits for another watch")
    func idleWatchGetsNoProgressWhileStreamProgressWaits() async throws {
        let host = try await TestReplica(directory.file("data")) { $0.watchProgressNanoseconds = 1 }
        let key = Array("k".utf8)
        _ = await host.change(.operation(.put(PutRequest(key: key, value: [1]))))
        // The witness has its own stream, and shows that periodic progress notifications were sent.
        let sink = PausableSink()
        let witness = PausableSink()
        let stream = try await host.onLoop { host.service.openWatches(sink) }
        try await host.onLoop {
            var quiet = MVCCWatch(id: 1, range: KeyRange(Array("quiet".utf8)))
            quiet.wantsProgress = true
            for token in [stream, host.service.openWatches(witness)] { host.service.add(quiet, to: token) }
        }
        try await eventually { try await host.onLoop { sink.calls.last } == "progress 2" }
        try await host.onLoop {
            sink.calls = []
            witness.calls = []
            sink.acceptsEvents = false
            var unsynced = MVCCWatch(id: 2, range: KeyRange(key))
            unsynced.since = 2
            host.service.add(unsynced, to: stream)
            host.service.requestProgress(of: stream)
        }
        try await eventually { try await host.onLoop { witness.calls.count } >= 2 }
        try await host.onLoop {
            sink.acceptsEvents = true
            host.service.resume(stream)
        }
        try await eventually { try await host.onLoop { sink.calls.count } >= 3 }
        let calls = try await host.onLoop { sink.calls }
        #expect(calls.prefix(3) == ["created 2", "2: 2", "progress 2"])
        try await host.stop()
    }

    @Test("Previous values are no longer loaded after the last watcher that wanted them has ended")
    func previousValuesAreNotLoadedAfterLastWatcherEnds() async throws {
        let host = try await TestReplica(directory.file("data"))
        let key = Array("k".utf8)
        let put = MVCCCommand.operation(.put(PutRequest(key: key, value: [1])))
        _ = await host.change(put)
        // The witness does not ask for previous values, but shares the events that the apply thread produces.
        let sink = PausableSink()
        let witness = PausableSink()
        let stream = try await host.onLoop { host.service.openWatches(sink) }
        try await host.onLoop {
            var watch = MVCCWatch(id: 1, range: KeyRange(key))
            host.service.add(watch, to: host.service.openWatches(witness))
            watch.wantsPrevious = true
            host.service.add(watch, to: stream)
        }
        // This read follows the history queries through the apply thread, so both watchers are synced when it
        // completes.
        _ = await host.read("/missing")
        for _ in 3...4 { _ = await host.change(put) }
        try await host.onLoop { host.service.cancel(watch: 1, of: stream) }
        try await eventually { try await host.onLoop { sink.calls.last } == "cancelled 1" }
        _ = await host.change(put)
        try await eventually { try await host.onLoop { witness.calls.last } == "1: 5" }
        #expect(try await host.onLoop { witness.revisionsWithPrevious } == [3, 4])
        try await host.stop()
    }
}

/// `@unchecked Sendable`: confined to the replica's loop.
private final class PausableSink: MVCCWatchSink, @unchecked Sendable {
    var calls: [String] = []
    var revisionsWithPrevious: [Int64] = []
    var acceptsEvents = true
    var onFirstEvents: (() -> Void)?
    var resume: () -> Void = {}

    func created(watch: Int64, revision: Int64) { calls.append("created \(watch)") }

    func events(_ events: [SharedMVCCEvent], watch: Int64, revision: Int64?) {
        calls.append("\(watch): \(events.map { "\($0.event.state.modified)" }.joined(separator: " "))")
        revisionsWithPrevious += events.filter { $0.event.previous != nil }.map(\.event.state.modified)
        onFirstEvents?()
        onFirstEvents = nil
    }

    func hold(_ events: [SharedMVCCEvent], watch: Int64) { calls.append("hold \(watch)") }
    func endHolding(watch: Int64, sendingAt revision: Int64?) { calls.append("end holding \(watch)") }
    func progress(watch: Int64?, revision: Int64) { calls.append("progress \(revision)") }
    func cancelled(watch: Int64, compacted: Int64?, revision: Int64) { calls.append("cancelled \(watch)") }
    func flush() {}
    func ended(_ reason: Unavailable) { calls.append("ended") }
}
