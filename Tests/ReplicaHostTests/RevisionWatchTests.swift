import ReplicaHost
import Revisions
import TestSupport
import Testing

@Suite("Watches of revisions, on a replica at work")
struct RevisionWatchTests {
    private let directory: TemporaryDirectory

    init() throws { directory = try TemporaryDirectory() }

    @Test("Progress that is asked for in the middle of events comes behind all of them, also when their client takes no more for a while")
    func progress() async throws {
        let host = try await Host(directory.file("data"))
        let key = Array("k".utf8)
        let sink = Reluctant()
        try await host.onLoop {
            let stream = host.service.openWatches(sink)
            for id in 1...2 { host.service.add(RevisionWatch(id: Int64(id), range: KeyRange(key)), to: stream) }
            sink.onFirstEvents = {
                sink.takesEvents = false
                host.service.requestProgress(of: stream)
            }
            sink.goOn = {
                sink.takesEvents = true
                host.service.resume(stream)
            }
        }
        try await eventually { try await host.onLoop { sink.told.count } == 2 }
        for value in 1...3 { _ = await host.change(.operation(.put(PutRequest(key: key, value: [UInt8(value)])))) }
        #expect(try await host.onLoop { sink.told } == ["created 1", "created 2", "1: 2"])
        try await host.onLoop { sink.goOn() }
        try await eventually { try await host.onLoop { sink.told.last } == "progress 4" }
        let told = try await host.onLoop { sink.told }
        for watch in 1...2 {
            let heard = told.filter { $0.hasPrefix("\(watch): ") }.joined(separator: " ").replacing("\(watch): ", with: "")
            #expect(heard == "2 3 4", "\(told)")
        }
        #expect(told.filter { $0.hasPrefix("progress") }.count == 1)
        try await host.stop()
    }

    @Test("A quiet watch hears of no progress while that of its stream waits for another watch")
    func progressOfOne() async throws {
        let host = try await Host(directory.file("data")) { $0.watchProgressNanoseconds = 1 }
        let key = Array("k".utf8)
        _ = await host.change(.operation(.put(PutRequest(key: key, value: [1]))))
        // The witness has a stream of its own, and shows that quiet watches were reminded.
        let (sink, witness) = (Reluctant(), Reluctant())
        let stream = try await host.onLoop { host.service.openWatches(sink) }
        try await host.onLoop {
            var quiet = RevisionWatch(id: 1, range: KeyRange(Array("quiet".utf8)))
            quiet.wantsProgress = true
            for token in [stream, host.service.openWatches(witness)] { host.service.add(quiet, to: token) }
        }
        try await eventually { try await host.onLoop { sink.told.last } == "progress 2" }
        try await host.onLoop {
            (sink.told, witness.told) = ([], [])
            sink.takesEvents = false
            var behind = RevisionWatch(id: 2, range: KeyRange(key))
            behind.since = 2
            host.service.add(behind, to: stream)
            host.service.requestProgress(of: stream)
        }
        try await eventually { try await host.onLoop { witness.told.count } >= 2 }
        try await host.onLoop {
            sink.takesEvents = true
            host.service.resume(stream)
        }
        try await eventually { try await host.onLoop { sink.told.count } >= 3 }
        let told = try await host.onLoop { sink.told }
        #expect(told.prefix(3) == ["created 2", "2: 2", "progress 2"])
        try await host.stop()
    }
}

/// `@unchecked Sendable`: confined to the replica's loop.
private final class Reluctant: RevisionWatchSink, @unchecked Sendable {
    var told: [String] = []
    var takesEvents = true
    var onFirstEvents: (() -> Void)?
    var goOn: () -> Void = {}

    func created(watch: Int64, revision: Int64) { told.append("created \(watch)") }

    func events(_ events: [SharedRevisionEvent], watch: Int64, revision: Int64) {
        told.append("\(watch): \(events.map { "\($0.event.state.modified)" }.joined(separator: " "))")
        onFirstEvents?()
        onFirstEvents = nil
    }

    func progress(watch: Int64?, revision: Int64) { told.append("progress \(revision)") }
    func cancelled(watch: Int64, compacted: Int64?, revision: Int64) { told.append("cancelled \(watch)") }
    func flush() {}
    func ended(_ reason: Unavailable) { told.append("ended") }
}
