import Codec
import Raft
import ReplicaRuntime
import TestSupport
import Testing
import V2Store

@Suite("v2 watches with concurrent writers")
struct V2WatchServiceTests {
    private let directory: TemporaryDirectory
    private let host: TestReplica

    init() async throws {
        directory = try TemporaryDirectory()
        host = try await TestReplica(directory.file("data")) { $0.maxV2Events = 10_000 }
    }

    @Test("A one-shot watch gets only the next event, followed by a flush")
    func oneShotWatchGetsOnlyNextEventThenFlush() async throws {
        let sink = try await host.watch("/k")
        try await eventually { !sink.calls.isEmpty }
        #expect(sink.calls == [.started(3)])
        try await host.write(.set, "/other")
        let event = try await host.write(.set, "/k", "1")
        try await host.write(.set, "/k", "2")
        #expect(sink.calls == [.started(3), .event(event, twice: false)])
        #expect(sink.flushedCount == 2)
        #expect(try await host.onLoop { host.service.storeStatistics.watchers } == 0)
        try await host.stop()
    }

    @Test("A stream gets every event from its start, once and in order", arguments: 1...3)
    func streamGetsEveryEventOnceInOrder(seed: UInt64) async throws {
        let total = 600
        let writers = Task {
            await withTaskGroup(of: Void.self) { group in
                for writer in 0..<6 {
                    group.addTask {
                        for number in 0..<(total / 6) {
                            _ = await host.propose(Command(.set, TreePath("/w/\(writer)/k\(number % 7)")))
                        }
                    }
                }
            }
        }
        var generator = SeededGenerator(seed: seed)
        var sinks: [Sink] = []
        for _ in 0..<15 {
            sinks.append(try await host.watch("/w", recursive: true, isStream: true))
            try await Task.sleep(for: .milliseconds(Int.random(in: 0...4, using: &generator)))
        }
        await writers.value
        let last = try await host.status().keysIndex
        #expect(last == UInt64(3 + total))
        for (number, sink) in sinks.enumerated() {
            guard case .started(let index) = sink.calls.first else {
                Issue.record("watcher \(number) got \(sink.calls.prefix(1)) first")
                continue
            }
            #expect(
                sink.events.map(\.index) == (index < last ? Array((index + 1)...last) : []),
                "watcher \(number), seed \(seed)")
            #expect(sink.calls.count == sink.events.count + 1)
            #expect(sink.flushedCount == sink.calls.count || sink.events.isEmpty, "flushed after the last event")
        }
        let first = sinks[0].events.count
        let tokens = sinks.map(\.token)
        try await host.onLoop { for token in tokens { host.service.cancel(token) } }
        try await host.write(.set, "/w/after")
        #expect(sinks[0].events.count == first, "a cancelled watch gets no events")
        #expect(try await host.onLoop { host.service.storeStatistics.watchers } == 0)
        try await host.stop()
    }

    @Test("A client that watches from the index after its last event sees every event exactly once")
    func chainedWatchesSeeEveryEventOnce() async throws {
        let total = 200
        let chains = (0..<4).map { _ in
            Task { [host] in
                var next: UInt64 = 4
                var seen: [UInt64] = []
                while seen.count < total {
                    let sink = try await host.watch("/w", recursive: true, since: next)
                    try await eventually { !sink.events.isEmpty }
                    guard let event = sink.events.first, sink.events.count == 1 else { break }
                    seen.append(event.index)
                    next = event.index + 1
                }
                return seen
            }
        }
        for number in 0..<total { try await host.write(.set, TreePath("/w/k\(number)")) }
        for chain in chains { #expect(try await chain.value == Array(4...UInt64(total + 3))) }
        try await host.stop()
    }

    @Test("A future waitIndex waits, and one that has left the history is reported as cleared")
    func futureWaitIndexWaitsAndOutdatedOneIsCleared() async throws {
        let future = try await host.watch("/k", since: 6)
        for _ in 4...8 { try await host.write(.set, "/k") }
        #expect(future.events.map(\.index) == [6])
        try await host.stop()

        let small = try await TestReplica(directory.file("data")) { $0.maxV2Events = 3 }
        let cleared = try await small.watch("/k", since: 4)
        try await eventually { !cleared.calls.isEmpty }
        #expect(cleared.calls == [.cleared(oldest: 6, index: 8)])
        let found = try await small.watch("/k", isStream: true, since: 6)
        try await eventually { !found.events.isEmpty }
        #expect(found.calls.first == .started(8) && found.events.map(\.index) == [6])
        try await small.stop()
    }

    @Test("Removing a directory notifies the watchers of its keys, and a stream on the directory twice")
    func directoryRemovalNotifiesDescendantsAndStreamTwice() async throws {
        try await host.write(.set, "/d/x")
        let inside = try await host.watch("/d/x")
        let never = try await host.watch("/d/never")
        let stream = try await host.watch("/d", recursive: true, isStream: true)
        let event = try await host.write(.delete, "/d") { $0.isRecursive = true }
        #expect(inside.events.map(\.index) == [event.index])
        #expect(never.events.isEmpty)
        #expect(stream.calls.last == .event(event, twice: true))
        try await host.stop()
    }
}
