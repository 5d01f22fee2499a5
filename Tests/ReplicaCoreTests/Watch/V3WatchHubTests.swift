import MVCC
import Testing

@testable import ReplicaCore

@Suite("v3 watch hub")
struct V3WatchHubTests {
    private final class RecordingSink: MVCCWatchSink {
        /// The number of event batches that the sink still accepts.
        var remainingBatches = Int.max
        var acceptsEvents: Bool {
            get { remainingBatches > 0 }
            set { remainingBatches = newValue ? .max : 0 }
        }
        var calls: [String] = []

        func created(watch: Int64, revision: Int64) { calls.append("created \(watch)@\(revision)") }
        func events(_ events: [SharedMVCCEvent], watch: Int64, revision: Int64) {
            remainingBatches -= remainingBatches == .max ? 0 : 1
            calls.append("events \(watch): " + events.map { "\($0.event.state.modified)" }.joined(separator: " "))
        }
        func hold(_ events: [SharedMVCCEvent], watch: Int64) { calls.append("hold \(watch): \(events.count)") }
        func endHolding(watch: Int64, sendingAt revision: Int64?) {
            calls.append("\(revision == nil ? "discard" : "send") \(watch)")
        }
        func progress(watch: Int64?, revision: Int64) { calls.append("progress \(watch.map { "\($0)" } ?? "all")@\(revision)") }
        func cancelled(watch: Int64, compacted: Int64?, revision: Int64) { calls.append("cancelled \(watch) \(compacted ?? 0)") }
        func flush() {}
        func ended(_ reason: Unavailable) { calls.append("ended") }
    }

    /// Runs the hub's callbacks as `V3Watches` does, without threads.
    private final class HubDriver {
        var hub = V3WatchHub((current: 10, compacted: 5), progressInterval: 100)
        var callbacks: [DeferredCallback] = []
        var queries: [HistoryQuery] = []

        func runCallbacks() {
            while !callbacks.isEmpty {
                let next = callbacks.removeFirst()
                switch next {
                case .v3Events(let watch, let events, _): if watch.shouldDeliver(events) { sendEvents(events, to: watch) }
                case .v3History(let watch, let events, _): sendEvents(events, to: watch)
                case .progress(let stream, let watch, let revision):
                    if stream.isSynced {
                        stream.sink.progress(watch: watch, revision: revision)
                    } else if watch == nil {
                        stream.wantsProgress = true
                    }
                case .catchUp(let stream):
                    guard stream.sink.acceptsEvents, let query = hub.nextHistoryQuery(of: stream.number, into: &callbacks) else {
                        continue
                    }
                    queries.append(query)
                case .other(let body): body()
                default: break
                }
            }
        }

        private func sendEvents(_ events: [SharedMVCCEvent], to watch: V3Watcher) {
            guard !watch.isClosed, let first = events.first else { return }
            if watch.stream.sink.acceptsEvents {
                watch.stream.sink.events(events, watch: watch.id, revision: hub.revisions.current)
            } else {
                hub.markUnsynced(watch, at: first.event.state.modified)
            }
        }

        /// Responds to the oldest query as the apply thread would, with at most `maxCount` revisions up to `last`.
        func respond(upTo last: Int64, maxCount: Int64 = .max) {
            let query = queries.removeFirst()
            let end = maxCount == .max ? last : min(last, query.from + maxCount - 1)
            let events = query.from > end ? [] : (query.from...end).map { Self.event($0) }
            hub.handleHistory(query, events, next: max(query.from, end + 1), at: 0, into: &callbacks)
            runCallbacks()
        }

        /// Responds to the oldest query with a piece of revision 11.
        func respond(events: Int, isLast: Bool = false) {
            let following = hub.handleHistory(
                queries.removeFirst(), (0..<events).map { _ in Self.event(11) }, next: isLast ? 12 : 11,
                rest: isLast ? nil : HistoryCursor(revision: 11, change: 1), at: 0, into: &callbacks)
            if let following { queries.append(following) }
            runCallbacks()
        }

        func applyLargeDeletion() {
            let deletion = LargeDeletion(range: KeyRange(Array("/".utf8), .before(Array("/l".utf8))), revision: 11, count: 9)
            hub.update(current: 11, compacted: 5)
            callbacks += hub.markUnsynced(by: [deletion], beside: [Self.event(11)]).map { .catchUp($0) }
            hub.dispatch([Self.event(11)])
            hub.flush(at: 0, into: &callbacks)
            runCallbacks()
        }

        func apply(_ revisions: ClosedRange<Int64>) {
            dispatch(revisions)
            runCallbacks()
        }

        func dispatch(_ revisions: ClosedRange<Int64>) {
            hub.update(current: revisions.upperBound, compacted: hub.revisions.compacted)
            hub.dispatch(revisions.map { Self.event($0) })
            hub.flush(at: 0, into: &callbacks)
        }

        /// Installs a snapshot.
        func install(current: Int64, compacted: Int64 = 5) {
            hub.abandonLargeReads(into: &callbacks)
            for stream in hub.resync(current: current, compacted: compacted) {
                if let query = hub.nextHistoryQuery(of: stream, into: &callbacks) { queries.append(query) }
            }
            runCallbacks()
        }

        static func event(_ revision: Int64) -> MVCCEvent {
            MVCCEvent(KeyValue(key: Array("/k".utf8), created: revision, modified: revision, version: 1))
        }
    }

    private let driver = HubDriver()
    private let sink = RecordingSink()

    private func watch(
        _ id: Int64, since: Int64 = 0, key: String = "/k", wantsProgress: Bool = false, on stream: WatchStreamToken
    ) {
        var watch = MVCCWatch(id: id, range: KeyRange(Array(key.utf8)))
        watch.since = since
        watch.wantsProgress = wantsProgress
        driver.hub.add(watch, to: stream, at: 0, into: &driver.callbacks)
        driver.runCallbacks()
    }

    /// Opens a stream with synced watches.
    private func openSynced(_ ids: [Int64], key: String = "/k") {
        let stream = driver.hub.open(sink)
        for id in ids {
            watch(id, key: key, on: stream)
            driver.respond(upTo: 10)
        }
        sink.calls = []
    }

    @Test("Streams read a large revision one after the other, and other watchers stay synced")
    func streamsTakeTurnsForLargeRevision() {
        openSynced([1])
        openSynced([2])
        openSynced([3], key: "/other")
        driver.applyLargeDeletion()
        #expect(driver.hub.counts.unsynced == 2)
        for _ in 1...2 { driver.respond(events: 0) }
        for _ in 1...2 {
            #expect(driver.queries.count == 1)
            driver.respond(events: 2)
            driver.respond(events: 1, isLast: true)
        }
        driver.apply(12...12)
        #expect(
            sink.calls == [
                "hold 1: 2", "hold 1: 1", "send 1", "hold 2: 2", "hold 2: 1", "send 2", "events 1: 12", "events 2: 12",
            ])
    }

    @Test("A watcher waits if a large revision does not fit beside another's, and is cancelled if it does not fit alone")
    func heldEventsAreBounded() {
        openSynced([1, 2])
        // Room for five events.
        driver.hub.maxHeldBytes = 100
        driver.applyLargeDeletion()
        driver.respond(events: 0)
        driver.respond(events: 2)
        driver.respond(events: 2, isLast: true)
        #expect(sink.calls == ["hold 1: 2", "hold 2: 2", "discard 1", "hold 2: 2", "send 2"])
        sink.calls = []
        for events in [0, 5, 1] { driver.respond(events: events) }
        #expect(sink.calls == ["hold 1: 5", "discard 1", "cancelled 1 12"] && driver.queries.isEmpty)
    }

    @Test("A snapshot discards the held part of a large revision, which is then read again")
    func snapshotDiscardsHeldEvents() {
        openSynced([1])
        driver.applyLargeDeletion()
        for events in [0, 2] { driver.respond(events: events) }
        driver.install(current: 12)
        driver.respond(events: 1, isLast: true)
        driver.respond(upTo: 12)
        #expect(sink.calls == ["hold 1: 2", "discard 1", "events 1: 11 12"])
    }

    @Test("A compaction that overtakes the pieces of a large revision discards them and cancels every waiting watcher")
    func compactionBetweenPiecesCancelsWatchers() throws {
        openSynced([1])
        openSynced([2])
        driver.applyLargeDeletion()
        for events in [0, 0, 2] { driver.respond(events: events) }
        driver.hub.update(current: 12, compacted: 12)
        for _ in 1...2 {
            try #require(driver.queries.count == 1)
            let query = driver.queries.removeFirst()
            let following = driver.hub.handleHistory(query, [], next: 11, rest: nil, at: 0, into: &driver.callbacks)
            if let following { driver.queries.append(following) }
            driver.runCallbacks()
        }
        #expect(sink.calls == ["hold 1: 2", "discard 1", "cancelled 1 12", "cancelled 2 12"])
        #expect(driver.queries.isEmpty && driver.hub.largeReads.isEmpty)
    }

    @Test("Events that are applied during a history query arrive once and in order")
    func eventsAppliedDuringHistoryQueryArriveOnceInOrder() {
        let stream = driver.hub.open(sink)
        watch(1, since: 8, on: stream)
        driver.apply(11...12)
        driver.respond(upTo: 12)
        driver.apply(13...13)
        #expect(sink.calls == ["created 1@10", "events 1: 8 9 10 11 12", "events 1: 13"])
    }

    @Test("After a snapshot, watchers read the history from the last revision that they received")
    func watchersResumeFromHistoryAfterSnapshot() {
        let stream = driver.hub.open(sink)
        watch(1, on: stream)
        watch(2, since: 25, on: stream)
        driver.respond(upTo: 10)
        driver.respond(upTo: 10)
        driver.apply(11...11)
        // These events are still queued when the snapshot is installed.
        driver.dispatch(12...13)
        driver.install(current: 27)
        driver.respond(upTo: 27)
        driver.apply(28...28)
        #expect(
            sink.calls.filter { $0.hasPrefix("events") } == [
                "events 1: 11", "events 1: 12 13", "events 1: 14 15 16 17 18 19 20 21 22 23 24 25 26 27", "events 2: 25 26 27",
                "events 1: 28", "events 2: 28",
            ])
    }

    @Test("A watcher is cancelled if a snapshot has compacted the events that it missed")
    func watcherIsCancelledIfSnapshotCompactedItsEvents() {
        let stream = driver.hub.open(sink)
        watch(1, on: stream)
        driver.respond(upTo: 10)
        driver.install(current: 40, compacted: 30)
        #expect(sink.calls == ["created 1@10", "cancelled 1 30"] && driver.queries.isEmpty)
    }

    @Test("Only a watcher that has seen a revision which a restore skipped is cancelled", arguments: 6...10 as ClosedRange<Int64>)
    func watcherIsCancelledIfItHasSeenASkippedRevision(since: Int64) {
        driver.hub.skippedRevisions = 7..<10
        watch(1, since: since, on: driver.hub.open(sink))
        #expect(sink.calls == ["created 1@10"] + ([8, 9].contains(since) ? ["cancelled 1 10"] : []))
    }

    @Test("The response to a query from before a snapshot is ignored")
    func responseToQueryBeforeSnapshotIsIgnored() {
        let stream = driver.hub.open(sink)
        watch(1, since: 8, on: stream)
        driver.install(current: 12)
        watch(2, since: 9, on: stream)
        #expect(driver.queries.count == 2)
        driver.respond(upTo: 10)
        #expect(sink.calls == ["created 1@10", "created 2@12"])
        driver.respond(upTo: 12)
        driver.respond(upTo: 12)
        #expect(sink.calls.suffix(2) == ["events 1: 8 9 10 11 12", "events 2: 9 10 11 12"])
    }

    @Test("A slow watcher buffers nothing and gets all events when it resumes")
    func slowWatcherBuffersNothingAndCatchesUp() {
        let stream = driver.hub.open(sink)
        watch(1, on: stream)
        driver.respond(upTo: 10)
        sink.acceptsEvents = false
        driver.apply(11...12)
        driver.apply(13...20)
        #expect(sink.calls == ["created 1@10"] && driver.queries.isEmpty)
        driver.hub.requestProgress(of: stream, into: &driver.callbacks)
        driver.runCallbacks()
        sink.acceptsEvents = true
        driver.queries.append(driver.hub.nextHistoryQuery(of: stream.number, into: &driver.callbacks)!)
        // The history arrives in chunks, with new events in between.
        driver.respond(upTo: 20, maxCount: 4)
        driver.apply(21...21)
        driver.respond(upTo: 21)
        #expect(
            sink.calls == [
                "created 1@10", "events 1: 11 12 13 14", "events 1: 15 16 17 18 19 20 21", "progress all@21",
            ])
    }

    @Test("Watchers that share a stream each get their full history as the stream accepts it")
    func watchersOfOneStreamGetFullHistoryUnderBackpressure() throws {
        let stream = driver.hub.open(sink)
        sink.remainingBatches = 0
        for id in 1...3 { watch(Int64(id), since: 9, on: stream) }
        for _ in 0..<3 {
            sink.remainingBatches = 1
            driver.queries.append(try #require(driver.hub.nextHistoryQuery(of: stream.number, into: &driver.callbacks)))
            driver.respond(upTo: 10)
        }
        #expect(sink.calls.filter { $0.hasPrefix("events") } == ["events 1: 9 10", "events 2: 9 10", "events 3: 9 10"])
        sink.remainingBatches = .max
        driver.apply(11...11)
        #expect(sink.calls.suffix(3) == ["events 1: 11", "events 2: 11", "events 3: 11"])
    }

    @Test("History that the stream refused is queried again, even if the next chunk was already requested")
    func refusedHistoryIsQueriedAgain() throws {
        let stream = driver.hub.open(sink)
        sink.remainingBatches = 0
        for id in 1...2 { watch(Int64(id), since: 9, on: stream) }
        let first = try #require(driver.hub.nextHistoryQuery(of: stream.number, into: &driver.callbacks))
        driver.hub.handleHistory(first, [HubDriver.event(9)], next: 10, at: 0, into: &driver.callbacks)
        let second = try #require(driver.hub.nextHistoryQuery(of: stream.number, into: &driver.callbacks))
        sink.remainingBatches = 1
        driver.runCallbacks()
        sink.remainingBatches = .max
        driver.hub.handleHistory(second, [HubDriver.event(10)], next: 11, at: 0, into: &driver.callbacks)
        driver.runCallbacks()
        try #require(driver.queries.count == 1, "\(sink.calls)")
        driver.respond(upTo: 10)
        #expect(sink.calls.filter { $0.hasPrefix("events") } == ["events 1: 9", "events 1: 10", "events 2: 9 10"])
    }

    @Test("A progress notification never overtakes events, even if the watcher becomes unsynced in the same update")
    func progressNeverOvertakesEvents() {
        let stream = driver.hub.open(sink)
        watch(1, on: stream)
        driver.respond(upTo: 10)
        sink.acceptsEvents = false
        driver.hub.update(current: 11, compacted: 5)
        driver.hub.dispatch([MVCCEvent(KeyValue(key: Array("/k".utf8), modified: 11))])
        driver.hub.flush(at: 0, into: &driver.callbacks)
        driver.hub.requestProgress(of: stream, into: &driver.callbacks)
        driver.runCallbacks()
        #expect(sink.calls == ["created 1@10"])
    }

    @Test("One watcher's progress neither overtakes nor replaces the stream's, which waits for another watcher")
    func watcherProgressDoesNotOvertakeStreamProgress() throws {
        let stream = driver.hub.open(sink)
        watch(1, key: "/quiet", wantsProgress: true, on: stream)
        driver.respond(upTo: 10)
        watch(2, since: 9, on: stream)
        driver.hub.requestProgress(of: stream, into: &driver.callbacks)
        driver.hub.sendPeriodicProgress(at: 100, into: &driver.callbacks)
        driver.runCallbacks()
        try #require(sink.calls == ["created 1@10", "created 2@10"])
        driver.respond(upTo: 10)
        for now: Int64 in [200, 299] { driver.hub.sendPeriodicProgress(at: now, into: &driver.callbacks) }
        driver.runCallbacks()
        #expect(sink.calls.dropFirst(2) == ["events 2: 9 10", "progress all@10", "progress 1@10"])
    }

    @Test("Progress, requested or periodic, waits for the revision before the latest start")
    func progressIsNeverBelowStartRevisionMinusOne() throws {
        let stream = driver.hub.open(sink)
        watch(1, on: stream)
        driver.respond(upTo: 10)
        watch(2, since: 13, key: "/quiet", wantsProgress: true, on: stream)
        driver.respond(upTo: 10)
        driver.hub.requestProgress(of: stream, into: &driver.callbacks)
        driver.hub.sendPeriodicProgress(at: 100, into: &driver.callbacks)
        driver.apply(11...11)
        try #require(sink.calls == ["created 1@10", "created 2@10", "events 1: 11"])
        driver.apply(12...12)
        driver.hub.sendPeriodicProgress(at: 101, into: &driver.callbacks)
        driver.runCallbacks()
        #expect(sink.calls.dropFirst(3) == ["events 1: 12", "progress all@12", "progress 2@12"])
    }

    @Test("A pending progress request completes when the watch is cancelled, or when a snapshot reaches or compacts its start")
    func waitingProgressIsAnsweredAfterCancelOrSnapshot() {
        let stream = driver.hub.open(sink)
        func request(blockedBy id: Int64, since: Int64) {
            watch(id, since: since, key: "/quiet", on: stream)
            driver.respond(upTo: driver.hub.revisions.current)
            driver.hub.requestProgress(of: stream, into: &driver.callbacks)
            driver.runCallbacks()
        }
        request(blockedBy: 1, since: .max)
        driver.hub.cancel(1, of: stream, into: &driver.callbacks)
        driver.runCallbacks()
        request(blockedBy: 2, since: 20)
        driver.install(current: 40, compacted: 30)
        request(blockedBy: 3, since: 50)
        driver.install(current: 49, compacted: 30)
        driver.respond(upTo: 49)
        #expect(sink.calls.filter { $0.hasPrefix("progress") } == ["progress all@10", "progress all@40", "progress all@49"])
    }

    @Test("A watcher that is added during another watcher's history query gets its own query")
    func watcherAddedDuringQueryGetsOwnQuery() {
        let stream = driver.hub.open(sink)
        watch(1, since: 9, on: stream)
        watch(2, since: 10, on: stream)
        driver.respond(upTo: 10)
        #expect(sink.calls.last == "events 1: 9 10")
        driver.respond(upTo: 10)
        #expect(sink.calls.last == "events 2: 10")
    }

    @Test("A compacted start revision cancels the watch, and a future one waits")
    func compactedStartCancelsWatchAndFutureStartWaits() {
        let stream = driver.hub.open(sink)
        watch(1, since: 4, on: stream)
        watch(2, since: 13, on: stream)
        driver.respond(upTo: 10)
        driver.apply(11...14)
        #expect(sink.calls == ["created 1@10", "cancelled 1 5", "created 2@10", "events 2: 13 14"])
        driver.hub.close(stream)
        driver.apply(15...15)
        #expect(sink.calls.count == 4 && driver.hub.counts.watches == 0)
    }
}
