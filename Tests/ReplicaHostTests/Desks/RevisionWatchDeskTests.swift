import Revisions
import Testing

@testable import ReplicaHost

@Suite("The desk of watches of revisions")
struct RevisionWatchDeskTests {
    private final class Heard: RevisionWatchSink {
        /// So many more are taken.
        var roomFor = Int.max
        var takesEvents: Bool {
            get { roomFor > 0 }
            set { roomFor = newValue ? .max : 0 }
        }
        var told: [String] = []

        func created(watch: Int64, revision: Int64) { told.append("created \(watch)@\(revision)") }
        func events(_ events: [SharedRevisionEvent], watch: Int64, revision: Int64) {
            roomFor -= roomFor == .max ? 0 : 1
            told.append("events \(watch): " + events.map { "\($0.event.state.modified)" }.joined(separator: " "))
        }
        func progress(watch: Int64?, revision: Int64) { told.append("progress \(watch.map { "\($0)" } ?? "all")@\(revision)") }
        func cancelled(watch: Int64, compacted: Int64?, revision: Int64) { told.append("cancelled \(watch) \(compacted ?? 0)") }
        func flush() {}
        func ended(_ reason: Unavailable) { told.append("ended") }
    }

    /// What `ReplicaService` does with deliveries, without threads.
    private final class Corridor {
        var desk = RevisionWatchDesk((current: 10, compacted: 5), progressInterval: 100)
        var deliveries: [Delivery] = []
        var asked: [RevisionWatchDesk.Question] = []

        func deliver() {
            while !deliveries.isEmpty {
                let next = deliveries.removeFirst()
                switch next {
                case .revisions(let watch, let events, _): if watch.takes(events) { give(events, to: watch) }
                case .pastRevisions(let watch, let events, _): give(events, to: watch)
                case .progress(let stream, let watch, let revision):
                    if stream.isUpToDate { stream.sink.progress(watch: watch, revision: revision) } else if watch == nil { stream.wantsProgress = true }
                case .feed(let stream):
                    guard stream.sink.takesEvents, let question = desk.question(of: stream.number, into: &deliveries) else { continue }
                    asked.append(question)
                case .other(let body): body()
                default: break
                }
            }
        }

        private func give(_ events: [SharedRevisionEvent], to watch: WatchedRange) {
            guard !watch.isOver, let first = events.first else { return }
            if watch.stream.sink.takesEvents {
                watch.stream.sink.events(events, watch: watch.id, revision: desk.revisions.current)
            } else {
                desk.fallBehind(watch, at: first.event.state.modified)
            }
        }

        /// The apply thread looks at everything up to `last`, `countMax` revisions at the most.
        func answer(upTo last: Int64, countMax: Int64 = .max) {
            let question = asked.removeFirst()
            let end = countMax == .max ? last : min(last, question.from + countMax - 1)
            let events = question.from > end ? [] : (question.from...end).map { Self.event($0) }
            desk.answered(question, events, next: max(question.from, end + 1), at: 0, into: &deliveries)
            deliver()
        }

        func apply(_ revisions: ClosedRange<Int64>) {
            hear(revisions)
            deliver()
        }

        func hear(_ revisions: ClosedRange<Int64>) {
            desk.follow(current: revisions.upperBound, compacted: desk.revisions.compacted)
            desk.hear(revisions.map { Self.event($0) })
            desk.flush(at: 0, into: &deliveries)
        }

        /// A snapshot takes the place of the tree.
        func install(current: Int64, compacted: Int64 = 5) {
            for stream in desk.startAgain(current: current, compacted: compacted) {
                if let question = desk.question(of: stream, into: &deliveries) { asked.append(question) }
            }
            deliver()
        }

        static func event(_ revision: Int64) -> RevisionEvent {
            RevisionEvent(KeyValue(key: Array("/k".utf8), created: revision, modified: revision, version: 1))
        }
    }

    private let corridor = Corridor()
    private let sink = Heard()

    private func watch(_ id: Int64, since: Int64 = 0, key: String = "/k", wantsProgress: Bool = false, on stream: WatchStreamToken) {
        var watch = RevisionWatch(id: id, range: KeyRange(Array(key.utf8)))
        watch.since = since
        watch.wantsProgress = wantsProgress
        corridor.desk.add(watch, to: stream, at: 0, into: &corridor.deliveries)
        corridor.deliver()
    }

    @Test("What is applied while the past is looked at comes once, in order")
    func joining() {
        let stream = corridor.desk.open(sink)
        watch(1, since: 8, on: stream)
        corridor.apply(11...12)
        corridor.answer(upTo: 12)
        corridor.apply(13...13)
        #expect(sink.told == ["created 1@10", "events 1: 8 9 10 11 12", "events 1: 13"])
    }

    @Test("What a snapshot has brought is looked for in the history, from the last revision that was heard of")
    func snapshot() {
        let stream = corridor.desk.open(sink)
        watch(1, on: stream)
        watch(2, since: 25, on: stream)
        corridor.answer(upTo: 10)
        corridor.answer(upTo: 10)
        corridor.apply(11...11)
        // In the same turn as the snapshot, and not delivered before it.
        corridor.hear(12...13)
        corridor.install(current: 27)
        corridor.answer(upTo: 27)
        corridor.apply(28...28)
        #expect(
            sink.told.filter { $0.hasPrefix("events") } == [
                "events 1: 11", "events 1: 12 13", "events 1: 14 15 16 17 18 19 20 21 22 23 24 25 26 27", "events 2: 25 26 27", "events 1: 28", "events 2: 28",
            ])
    }

    @Test("A watch that missed what is compacted by the time of a snapshot is told so")
    func snapshotOfCompacted() {
        let stream = corridor.desk.open(sink)
        watch(1, on: stream)
        corridor.answer(upTo: 10)
        corridor.install(current: 40, compacted: 30)
        #expect(sink.told == ["created 1@10", "cancelled 1 30"] && corridor.asked.isEmpty)
    }

    @Test("An answer from the tree before a snapshot is nobody's")
    func answerOfOldTree() {
        let stream = corridor.desk.open(sink)
        watch(1, since: 8, on: stream)
        corridor.install(current: 12)
        watch(2, since: 9, on: stream)
        #expect(corridor.asked.count == 2)
        corridor.answer(upTo: 10)
        #expect(sink.told == ["created 1@10", "created 2@12"])
        corridor.answer(upTo: 12)
        corridor.answer(upTo: 12)
        #expect(sink.told.suffix(2) == ["events 1: 8 9 10 11 12", "events 2: 9 10 11 12"])
    }

    @Test("One that does not read costs a number, and gets everything when it reads again")
    func stalled() {
        let stream = corridor.desk.open(sink)
        watch(1, on: stream)
        corridor.answer(upTo: 10)
        sink.takesEvents = false
        corridor.apply(11...12)
        corridor.apply(13...20)
        #expect(sink.told == ["created 1@10"] && corridor.asked.isEmpty)
        corridor.desk.wantProgress(of: stream, into: &corridor.deliveries)
        corridor.deliver()
        sink.takesEvents = true
        corridor.asked.append(corridor.desk.question(of: stream.number, into: &corridor.deliveries)!)
        // In pieces, and with news between them.
        corridor.answer(upTo: 20, countMax: 4)
        corridor.apply(21...21)
        corridor.answer(upTo: 21)
        #expect(
            sink.told == [
                "created 1@10", "events 1: 11 12 13 14", "events 1: 15 16 17 18 19 20 21", "progress all@21",
            ])
    }

    @Test("Of many that share a stream each gets its past when there is room for it, and all of it")
    func pastInTurn() throws {
        let stream = corridor.desk.open(sink)
        sink.roomFor = 0
        for id in 1...3 { watch(Int64(id), since: 9, on: stream) }
        for _ in 0..<3 {
            sink.roomFor = 1
            corridor.asked.append(try #require(corridor.desk.question(of: stream.number, into: &corridor.deliveries)))
            corridor.answer(upTo: 10)
        }
        #expect(sink.told.filter { $0.hasPrefix("events") } == ["events 1: 9 10", "events 2: 9 10", "events 3: 9 10"])
        sink.roomFor = .max
        corridor.apply(11...11)
        #expect(sink.told.suffix(3) == ["events 1: 11", "events 2: 11", "events 3: 11"])
    }

    @Test("A past that was not taken is looked for anew, though what follows it was asked for already")
    func notTaken() throws {
        let stream = corridor.desk.open(sink)
        sink.roomFor = 0
        for id in 1...2 { watch(Int64(id), since: 9, on: stream) }
        let first = try #require(corridor.desk.question(of: stream.number, into: &corridor.deliveries))
        corridor.desk.answered(first, [Corridor.event(9)], next: 10, at: 0, into: &corridor.deliveries)
        let second = try #require(corridor.desk.question(of: stream.number, into: &corridor.deliveries))
        sink.roomFor = 1
        corridor.deliver()
        sink.roomFor = .max
        corridor.desk.answered(second, [Corridor.event(10)], next: 11, at: 0, into: &corridor.deliveries)
        corridor.deliver()
        try #require(corridor.asked.count == 1, "\(sink.told)")
        corridor.answer(upTo: 10)
        #expect(sink.told.filter { $0.hasPrefix("events") } == ["events 1: 9", "events 1: 10", "events 2: 9 10"])
    }

    @Test("A word about progress never comes ahead of events, not even when a watch falls behind in the same turn")
    func progress() {
        let stream = corridor.desk.open(sink)
        watch(1, on: stream)
        corridor.answer(upTo: 10)
        sink.takesEvents = false
        corridor.desk.follow(current: 11, compacted: 5)
        corridor.desk.hear([RevisionEvent(KeyValue(key: Array("/k".utf8), modified: 11))])
        corridor.desk.flush(at: 0, into: &corridor.deliveries)
        corridor.desk.wantProgress(of: stream, into: &corridor.deliveries)
        corridor.deliver()
        #expect(sink.told == ["created 1@10"])
    }

    @Test("Progress of one watch neither overtakes nor replaces that of the whole stream, which waits for another watch")
    func progressOfOne() throws {
        let stream = corridor.desk.open(sink)
        watch(1, key: "/quiet", wantsProgress: true, on: stream)
        corridor.answer(upTo: 10)
        watch(2, since: 9, on: stream)
        corridor.desk.wantProgress(of: stream, into: &corridor.deliveries)
        corridor.desk.remind(at: 100, into: &corridor.deliveries)
        corridor.deliver()
        try #require(sink.told == ["created 1@10", "created 2@10"])
        corridor.answer(upTo: 10)
        for now: Int64 in [200, 299] { corridor.desk.remind(at: now, into: &corridor.deliveries) }
        corridor.deliver()
        #expect(sink.told.dropFirst(2) == ["events 2: 9 10", "progress all@10", "progress 1@10"])
    }

    @Test("Progress, requested or periodic, waits for the revision before the latest start")
    func progressIsNeverBelowStartRevisionMinusOne() throws {
        let stream = corridor.desk.open(sink)
        watch(1, on: stream)
        corridor.answer(upTo: 10)
        watch(2, since: 13, key: "/quiet", wantsProgress: true, on: stream)
        corridor.answer(upTo: 10)
        corridor.desk.wantProgress(of: stream, into: &corridor.deliveries)
        corridor.desk.remind(at: 100, into: &corridor.deliveries)
        corridor.apply(11...11)
        try #require(sink.told == ["created 1@10", "created 2@10", "events 1: 11"])
        corridor.apply(12...12)
        corridor.desk.remind(at: 101, into: &corridor.deliveries)
        corridor.deliver()
        #expect(sink.told.dropFirst(3) == ["events 1: 12", "progress all@12", "progress 2@12"])
    }

    @Test("A progress request that waits is answered when the watch is cancelled, or a snapshot reaches or compacts its start")
    func waitingProgressIsAnsweredAfterCancelOrSnapshot() {
        let stream = corridor.desk.open(sink)
        func request(behind id: Int64, since: Int64) {
            watch(id, since: since, key: "/quiet", on: stream)
            corridor.answer(upTo: corridor.desk.revisions.current)
            corridor.desk.wantProgress(of: stream, into: &corridor.deliveries)
            corridor.deliver()
        }
        request(behind: 1, since: .max)
        corridor.desk.cancel(1, of: stream, into: &corridor.deliveries)
        corridor.deliver()
        request(behind: 2, since: 20)
        corridor.install(current: 40, compacted: 30)
        request(behind: 3, since: 50)
        corridor.install(current: 49, compacted: 30)
        corridor.answer(upTo: 49)
        #expect(sink.told.filter { $0.hasPrefix("progress") } == ["progress all@10", "progress all@40", "progress all@49"])
    }

    @Test("A watch that is added while the past is looked at for others asks for its own")
    func addedMeanwhile() {
        let stream = corridor.desk.open(sink)
        watch(1, since: 9, on: stream)
        watch(2, since: 10, on: stream)
        corridor.answer(upTo: 10)
        #expect(sink.told.last == "events 1: 9 10")
        corridor.answer(upTo: 10)
        #expect(sink.told.last == "events 2: 10")
    }

    @Test("A past that is compacted ends the watch and says so; a start ahead of time waits")
    func ends() {
        let stream = corridor.desk.open(sink)
        watch(1, since: 4, on: stream)
        watch(2, since: 13, on: stream)
        corridor.answer(upTo: 10)
        corridor.apply(11...14)
        #expect(sink.told == ["created 1@10", "cancelled 1 5", "created 2@10", "events 2: 13 14"])
        corridor.desk.close(stream)
        corridor.apply(15...15)
        #expect(sink.told.count == 4 && corridor.desk.counts.watches == 0)
    }
}
