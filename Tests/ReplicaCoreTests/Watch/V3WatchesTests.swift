import Auth
import Codec
import MVCC
import Raft
import Testing

@testable import ReplicaCore

@Suite("v3 watches")
struct V3WatchesTests {
    private final class RecordingSink: MVCCWatchSink {
        /// The number of event batches that the sink still accepts.
        var remainingBatches = Int.max
        var acceptsEvents: Bool {
            get { remainingBatches > 0 }
            set { remainingBatches = newValue ? .max : 0 }
        }
        var calls: [String] = []

        func created(watch: Int64, revision: Int64) { calls.append("created \(watch)@\(revision)") }
        func events(_ events: [SharedMVCCEvent], watch: Int64, revision: Int64?) {
            remainingBatches -= remainingBatches == .max ? 0 : 1
            calls.append("events \(watch): " + events.map { "\($0.event.state.modified)" }.joined(separator: " "))
        }
        func hold(_ events: [SharedMVCCEvent], watch: Int64) { calls.append("hold \(watch): \(events.count)") }
        func endHolding(watch: Int64, sendingAt revision: Int64?) {
            calls.append("\(revision == nil ? "discard" : "send") \(watch)")
        }
        func progress(watch: Int64?, revision: Int64) {
            calls.append("progress \(watch.map { "\($0)" } ?? "all")@\(revision)")
        }
        func cancelled(watch: Int64, compacted: Int64?, revision: Int64) {
            calls.append("cancelled \(watch) \(compacted ?? 0)")
        }
        func flush() {}
        func ended(_ reason: Unavailable) { calls.append("ended") }
    }

    /// A large revision may have five events.
    private let fixture = WatchFixture {
        $0.watchProgressNanoseconds = 100
        $0.maxWatchRevisionBytes = 100
    }
    private let sink = RecordingSink()
    private let stream: WatchStreamToken
    private var watches: V3Watches { fixture.replica.v3Watches }
    private var host: FakeHost { fixture.host }

    init() {
        stream = fixture.replica.v3Watches.open(sink)
        install(current: 10)
    }

    private func event(_ revision: Int64) -> MVCCEvent {
        MVCCEvent(KeyValue(key: Array("/k".utf8), created: revision, modified: revision, version: 1))
    }

    private func watch(
        _ id: Int64, since: Int64 = 0, key: String = "/k", wantsProgress: Bool = false,
        on other: WatchStreamToken? = nil
    ) {
        var watch = MVCCWatch(id: id, range: KeyRange(Array(key.utf8)))
        watch.since = since
        watch.wantsProgress = wantsProgress
        watches.add(watch, to: other ?? stream)
    }

    /// Opens a stream for each watch.
    private func openSynced(_ ids: ClosedRange<Int64>, key: String = "/k") {
        for id in ids { watch(id, key: key, on: watches.open(sink)) }
        fixture.runSlices()
        sink.calls = []
    }

    private func apply(_ revisions: ClosedRange<Int64>, compacted: Int64 = 5, deletions: [LargeDeletion] = []) {
        let outcomes = revisions.map {
            AppliedOutcome.mvcc(.success(.operation(.put(previous: nil))), events: [event($0)], revision: $0)
        }
        fixture.apply(outcomes, deletions: deletions, revisions: (revisions.upperBound, compacted))
    }

    private func applyLargeDeletion() {
        apply(
            11...11, deletions: [LargeDeletion(range: KeyRange([], .before(Array("/l".utf8))), revision: 11, count: 9)])
    }

    private func install(current: Int64, compacted: Int64 = 5, skipped: Range<Int64> = 0..<0) {
        var state = AppliedState(
            position: .origin, newestTime: 0, keysIndex: 4, earliestExpiration: nil, members: [], clusterVersion: "",
            authStores: AuthStores(), revisions: (current, compacted), leases: LeaseTable())
        state.skippedRevisions = skipped
        watches.resync(state)
    }

    private func takeQuery() throws -> CatchUpQuery {
        try #require(!host.catchUpQueries.isEmpty)
        return host.catchUpQueries.removeFirst()
    }

    /// Responds to the oldest query with one event for each revision.
    private func respond(upTo last: Int64) throws {
        let query = try takeQuery()
        watches.handleRevisions(query, (query.from..<last + 1).map(event), next: last + 1, rest: nil)
    }

    /// Responds to the oldest queries with pieces of revision 11 that have these numbers of events.
    private func respond(pieces: Int..., isLast: Bool = false) throws {
        for count in pieces {
            watches.handleRevisions(
                try takeQuery(), Array(repeating: event(11), count: count), next: isLast ? 12 : 11,
                rest: isLast ? nil : RevisionCursor(revision: 11, change: 1))
        }
    }

    private func tick(after nanoseconds: Int64 = 0) {
        host.monotonic += nanoseconds
        watches.tick(at: host.monotonic)
    }

    private func resume(batches: Int = .max) {
        sink.remainingBatches = batches
        watches.resume(stream)
    }

    // MARK: Bounded work

    @Test func fanOutProgressSnapshotAndCloseAreSliced() {
        for id: Int64 in 1...10_000 { watch(id, wantsProgress: true) }
        fixture.runSlices()
        for action in [{ apply(11...11) }, { tick(after: 100) }] {
            sink.calls = []
            action()
            #expect(sink.calls.count < 5000)
            fixture.runSlices()
            #expect(Set(sink.calls).count == 10_000 && sink.calls.count == 10_000)
        }
        install(current: 12)
        #expect(fixture.runSlices() > 1 && watches.counts.unsynced == 10_000)
        watches.close(stream)
        #expect(fixture.runSlices() > 1 && watches.counts.watches == 0)
    }

    @Test func watcherReadsMissingPreviousValuesFromTheHistory() throws {
        var options = MVCCWatch(id: 1, range: KeyRange(Array("/k".utf8)))
        options.wantsPrevious = true
        watches.add(options, to: stream)
        try respond(upTo: 10)
        openSynced(2...2)
        #expect(watches.counts.unsynced == 0)
        var update = event(11)
        update.state.version = 2
        fixture.apply(
            [.mvcc(.success(.operation(.put(previous: nil))), events: [update], revision: 11)], deletions: [],
            revisions: (11, 5))
        #expect(sink.calls == ["events 2: 11"])
        #expect(try takeQuery().from == 11)
    }

    @Test func fanOutThatFallsBehindContinuesFromTheHistory() throws {
        openSynced(1...3000)
        for revision: Int64 in 11...13 { apply(revision...revision) }
        host.monotonic += 1_000_000_000
        fixture.runSlices()
        #expect(watches.counts.unsynced > 2000)
        while !host.catchUpQueries.isEmpty {
            try respond(upTo: 13)
            fixture.runSlices()
        }
        #expect(sink.calls.filter { $0.hasPrefix("events 3000:") } == ["events 3000: 11", "events 3000: 12 13"])
    }

    @Test func streamsThatReconnectTogetherShareAQuery() throws {
        for id: Int64 in 1...100 { watch(id, since: 9 + id % 2, on: watches.open(sink)) }
        for _ in 1...2 { try respond(upTo: 10) }
        #expect(watches.counts.unsynced == 0 && sink.calls.suffix(2) == ["events 99: 10", "events 100: 9 10"])
    }

    @Test func currentWatchesDoNotWaitForAReplayOnTheirStream() throws {
        install(current: 1000)
        watch(1, since: 6)
        _ = try takeQuery()
        watch(2)
        watch(3, since: 1000)
        try respond(upTo: 1000)
        apply(1001...1001)
        #expect(sink.calls.suffix(3) == ["events 3: 1000", "events 2: 1001", "events 3: 1001"])
    }

    // MARK: Large revisions

    @Test func streamsShareOnePassOverALargeRevisionDespiteACompaction() throws {
        openSynced(1...2)
        openSynced(3...3, key: "/other")
        applyLargeDeletion()
        apply(12...12, compacted: 12)
        try respond(pieces: 0, 1)
        tick()
        #expect(
            watches.counts.unsynced == 2 && host.heldRevisions == [10] && host.catchUpQueries.map(\.compacted) == [10])
        try respond(pieces: 1, isLast: true)
        try respond(upTo: 12)
        #expect(
            sink.calls == [
                "hold 1: 1", "hold 2: 1", "hold 1: 1", "send 1", "hold 2: 1", "send 2", "events 1: 12", "events 2: 12",
            ])
        tick()
        #expect(host.heldRevisions.isEmpty)
    }

    @Test(
        "A watcher waits if a large revision does not fit beside another's, and is cancelled if it does not fit alone")
    func heldEventsAreBounded() throws {
        openSynced(1...1)
        watches.add(MVCCWatch(id: 2, range: KeyRange(Array("/k".utf8), .open)), to: stream)
        sink.calls = []
        applyLargeDeletion()
        try respond(pieces: 0, 2)
        try respond(pieces: 2, isLast: true)
        #expect(sink.calls == ["hold 1: 2", "hold 2: 2", "discard 1", "hold 2: 2", "send 2"])
        sink.calls = []
        try respond(pieces: 0, 5, 1)
        #expect(sink.calls == ["hold 1: 5", "discard 1", "cancelled 1 12"] && host.catchUpQueries.isEmpty)
    }

    @Test func watchersOfTheSameEventsCountOnceAgainstTheLimit() throws {
        openSynced(1...2)
        applyLargeDeletion()
        try respond(pieces: 0, 2)
        try respond(pieces: 2, isLast: true)
        #expect(sink.calls == ["hold 1: 2", "hold 2: 2", "hold 1: 2", "send 1", "hold 2: 2", "send 2"])
    }

    @Test func snapshotDiscardsHeldEventsAndTheResponseToTheirQuery() throws {
        openSynced(1...1)
        applyLargeDeletion()
        try respond(pieces: 0, 2)
        install(current: 12)
        try respond(pieces: 1, isLast: true)
        try respond(upTo: 12)
        #expect(sink.calls == ["hold 1: 2", "discard 1", "events 1: 11 12"])
    }

    @Test func removedRowsBetweenPiecesCancelTheWatcher() throws {
        openSynced(1...1)
        applyLargeDeletion()
        try respond(pieces: 0, 2)
        apply(12...12, compacted: 12)
        try respond(upTo: 10)
        #expect(sink.calls == ["hold 1: 2", "discard 1", "cancelled 1 12"] && host.catchUpQueries.isEmpty)
    }

    // MARK: Catching up

    @Test func eventsAppliedDuringHistoryQueryArriveOnceInOrder() throws {
        watch(1, since: 8)
        apply(11...12)
        try respond(upTo: 12)
        apply(13...13)
        #expect(sink.calls == ["created 1@10", "events 1: 8 9 10 11 12", "events 1: 13"])
    }

    @Test func watchersResumeFromHistoryAfterSnapshot() throws {
        watch(1)
        watch(2, since: 14)
        apply(11...11)
        install(current: 15)
        try respond(upTo: 15)
        #expect(sink.calls.dropFirst(2) == ["events 1: 11", "events 1: 12 13 14 15", "events 2: 14 15"])
    }

    @Test func watcherIsCancelledIfSnapshotCompactedItsEvents() {
        watch(1)
        install(current: 40, compacted: 30)
        #expect(sink.calls == ["created 1@10", "cancelled 1 30"] && host.catchUpQueries.isEmpty)
    }

    @Test(arguments: 6...10 as ClosedRange<Int64>)
    func watcherIsCancelledIfItHasSeenARevisionThatARestoreSkipped(since: Int64) {
        install(current: 10, skipped: 7..<10)
        watch(1, since: since)
        #expect(sink.calls == ["created 1@10"] + ([8, 9].contains(since) ? ["cancelled 1 10"] : []))
    }

    @Test func slowWatcherCatchesUpBeforeItsProgressNotification() throws {
        watch(1)
        sink.acceptsEvents = false
        apply(11...14)
        watches.requestProgress(of: stream)
        #expect(sink.calls == ["created 1@10"] && host.catchUpQueries.isEmpty)
        resume()
        try respond(upTo: 12)
        apply(15...15)
        try respond(upTo: 15)
        #expect(sink.calls.dropFirst() == ["events 1: 11 12", "events 1: 13 14 15", "progress all@15"])
    }

    @Test func clientThatDoesNotReadLosesItsPin() {
        watch(1)
        sink.acceptsEvents = false
        apply(11...12, compacted: 12)
        tick(after: 4_000_000_000)
        resume()
        #expect(host.heldRevisions.isEmpty && sink.calls.last == "cancelled 1 12")
    }

    @Test func watcherThatWaitsForTheServerKeepsItsPin() throws {
        watch(1)
        sink.acceptsEvents = false
        apply(11...13, compacted: 13)
        resume()
        tick(after: 4_000_000_000)
        for last: Int64 in [11, 13] { try respond(upTo: last) }
        #expect(sink.calls.dropFirst() == ["events 1: 11", "events 1: 12 13"])
    }

    @Test func watcherThatIsRewoundBelowItsPinSurvivesACompaction() throws {
        watch(1)
        apply(11...12)
        sink.acceptsEvents = false
        apply(13...13)
        watches.rewind(watch: 1, of: stream, to: 11) {}
        apply(14...14, compacted: 14)
        resume()
        try respond(upTo: 14)
        #expect(sink.calls.last == "events 1: 11 12 13 14")
    }

    @Test func watchersOfOneStreamGetFullHistoryUnderBackpressure() throws {
        sink.acceptsEvents = false
        for id: Int64 in 1...100 { watch(id, since: 9) }
        for batches in [1, 1, .max] {
            resume(batches: batches)
            while !host.catchUpQueries.isEmpty { try respond(upTo: 10) }
        }
        #expect(sink.calls.dropFirst(100).sorted() == (1...100).map { "events \($0): 9 10" }.sorted())
    }

    @Test func rewoundWatcherIgnoresTheQueryInFlight() throws {
        watch(1, since: 9)
        try respond(upTo: 9)
        watches.rewind(watch: 1, of: stream, to: 9) {}
        for _ in 1...2 { try respond(upTo: 10) }
        #expect(sink.calls.dropFirst() == ["events 1: 9", "events 1: 9 10"])
    }

    @Test func compactedStartCancelsWatchAndFutureStartWaits() {
        watch(1, since: 4)
        watch(2, since: 13)
        apply(11...14)
        watches.close(stream)
        apply(15...15)
        #expect(sink.calls == ["created 1@10", "cancelled 1 5", "created 2@10", "events 2: 13 14"])
    }

    // MARK: Progress

    @Test func watcherProgressDoesNotOvertakeStreamProgress() throws {
        watch(1, key: "/quiet", wantsProgress: true)
        watch(2, since: 9)
        watches.requestProgress(of: stream)
        tick(after: 100)
        try respond(upTo: 10)
        for nanoseconds: Int64 in [100, 99] { tick(after: nanoseconds) }
        #expect(sink.calls.dropFirst(2) == ["events 2: 9 10", "progress all@10", "progress 1@10"])
    }

    @Test func progressIsNeverBelowStartRevisionMinusOne() {
        watch(1, since: 13, key: "/quiet", wantsProgress: true)
        watches.requestProgress(of: stream)
        for revision: Int64 in 11...12 {
            apply(revision...revision)
            tick(after: 100)
        }
        #expect(sink.calls.dropFirst() == ["progress 1@12", "progress all@12"])
    }

    @Test func waitingProgressIsAnsweredAfterCancelOrSnapshot() throws {
        func request(blockedBy id: Int64, since: Int64) {
            watch(id, since: since, key: "/quiet")
            watches.requestProgress(of: stream)
        }
        request(blockedBy: 1, since: .max)
        watches.cancel(watch: 1, of: stream)
        request(blockedBy: 2, since: 20)
        install(current: 40, compacted: 30)
        request(blockedBy: 3, since: 50)
        install(current: 49, compacted: 30)
        try respond(upTo: 49)
        #expect(
            sink.calls.filter { $0.hasPrefix("progress") } == ["progress all@10", "progress all@40", "progress all@49"])
    }
}
