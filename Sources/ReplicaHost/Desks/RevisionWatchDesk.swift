import Revisions

/// Who hears which revisions, and up to where has it heard?
///
/// Each watch has one number that says it all, `next`: the first revision that it was not given.
///
///     live      `next` is the revision that comes next; it hears of changes as they are applied
///     behind    its client did not take what came, or it began in the past: nothing is kept for it but `next`, and it is fed from the history,
///               a piece at a time, whenever its client takes more
///
/// The answer of the apply thread to a question about history comes in the order of the changes themselves. If it reaches up to what is applied by then, the watch is
/// live from that moment: no gap, nothing twice, at any speed of the reader.
///
/// The desk tells nobody anything: what sinks are to hear comes back as deliveries.
struct RevisionWatchDesk {
    /// A question about history, for the apply thread.
    struct Question: Sendable {
        /// Tells it from others of the same stream.
        var number: UInt64
        var stream: UInt64
        var from: Int64
        var ranges: [KeyRange]
        var wantsPrevious: Bool
    }

    private var streams: [UInt64: RevisionWatchStream] = [:]
    private var live = WatchRanges<WatchName>()
    private var touched: [WatchedRange] = []
    /// Streams whose progress request waits until this member reaches the start revision of one of their watches.
    private var awaitingStart: Set<UInt64> = []
    private var lastNumber: UInt64 = 0
    /// Watches that want to know what was there before; the apply thread looks for it only then.
    private var wantingPrevious = 0
    /// Newest revision applied, and the last one compacted.
    private(set) var revisions: (current: Int64, compacted: Int64)
    private let progressInterval: Int64

    struct WatchName: Comparable {
        var stream: UInt64
        var watch: Int64

        static func < (one: Self, other: Self) -> Bool { (one.stream, one.watch) < (other.stream, other.watch) }
    }

    /// - Parameter progressInterval: nanoseconds between two words to a watch that hears of nothing and wants to know of progress.
    init(_ revisions: (current: Int64, compacted: Int64), progressInterval: Int64) {
        self.revisions = revisions
        self.progressInterval = progressInterval
    }

    /// `behind`: those that are fed from the history.
    var counts: (streams: UInt64, watches: UInt64, behind: UInt64) {
        var (all, behind) = (0, 0)
        for stream in streams.values {
            all += stream.watches.count
            behind += stream.behind.count
        }
        return (UInt64(streams.count), UInt64(all), UInt64(behind))
    }
    var needsPrevious: Bool { wantingPrevious > 0 }

    // MARK: Streams and their watches

    mutating func open(_ sink: any RevisionWatchSink) -> WatchStreamToken {
        lastNumber += 1
        streams[lastNumber] = RevisionWatchStream(lastNumber, sink)
        return WatchStreamToken(lastNumber)
    }

    mutating func close(_ token: WatchStreamToken) {
        guard let stream = streams.removeValue(forKey: token.number) else { return }
        stream.isOver = true
        awaitingStart.remove(stream.number)
        for watch in stream.watches.values { forget(watch) }
        // They hold the stream.
        (stream.watches, stream.asked) = ([:], [])
    }

    mutating func add(_ watch: RevisionWatch, to token: WatchStreamToken, at now: Int64, into deliveries: inout [Delivery]) {
        guard let stream = streams[token.number], stream.watches[watch.id] == nil else { return }
        let watched = WatchedRange(watch, of: stream, next: watch.since > 0 ? watch.since : revisions.current + 1, toldAt: now)
        stream.watches[watch.id] = watched
        stream.behind[watch.id] = watched
        if !watched.acceptsProgress(at: revisions.current) { stream.futureStarts[watch.id] = watch.since }
        if watch.wantsPrevious { wantingPrevious += 1 }
        let current = revisions.current
        deliveries.append(.other { if !stream.isOver { stream.sink.created(watch: watch.id, revision: current) } })
        deliveries.append(.flushRevisions(stream))
        deliveries.append(.feed(stream))
    }

    mutating func cancel(_ id: Int64, of token: WatchStreamToken, into deliveries: inout [Delivery]) {
        guard let stream = streams[token.number], let watch = stream.watches[id] else { return }
        end(watch, compacted: nil, into: &deliveries)
        tellProgress(of: stream, into: &deliveries)
    }

    private mutating func end(_ watch: WatchedRange, compacted: Int64?, into deliveries: inout [Delivery]) {
        let stream = watch.stream
        stream.watches[watch.id] = nil
        forget(watch)
        let current = revisions.current
        deliveries.append(.other { if !stream.isOver { stream.sink.cancelled(watch: watch.id, compacted: compacted, revision: current) } })
        deliveries.append(.flushRevisions(stream))
    }

    private mutating func forget(_ watch: WatchedRange) {
        if watch.isLive { live.remove(watch.name, watch.wanted.range) } else { watch.stream.notBehind(watch) }
        watch.isOver = true
        watch.stream.futureStarts[watch.id] = nil
        if watch.wanted.wantsPrevious { wantingPrevious -= 1 }
    }

    // MARK: What is applied

    mutating func follow(current: Int64, compacted: Int64) { revisions = (current, compacted) }

    /// The events of one revision or of several, in order.
    mutating func hear(_ events: [RevisionEvent]) {
        guard !live.isEmpty else { return }
        for event in events {
            var shared: SharedRevisionEvent?
            live.forEach(of: event.state.key) { name in
                guard let watch = streams[name.stream]?.watches[name.watch], watch.wants(event) else { return }
                let one = shared ?? SharedRevisionEvent(event)
                shared = one
                if watch.gathered.isEmpty { touched.append(watch) }
                watch.gathered.append(one)
            }
        }
    }

    /// What a burst of changes has brought to each is given to it at once.
    mutating func flush(at now: Int64, into deliveries: inout [Delivery]) {
        // After the events, which a progress notification must not overtake.
        defer { retryProgress(into: &deliveries) }
        guard !touched.isEmpty else { return }
        for watch in touched {
            if !watch.isOver { deliveries.append(.revisions(watch, watch.gathered, revision: revisions.current)) }
            watch.gathered = []
            watch.toldAt = now
        }
        // A stream may stand here for each of its watches; to flush it again costs nothing.
        for watch in touched where !watch.isOver { deliveries.append(.flushRevisions(watch.stream)) }
        touched.removeAll(keepingCapacity: touched.count < 1024)
    }

    // MARK: Those that are behind

    /// Its client did not take the events of `revision`, new ones or past ones.
    mutating func fallBehind(_ watch: WatchedRange, at revision: Int64) {
        guard !watch.isOver else { return }
        if watch.isLive {
            watch.isLive = false
            watch.stream.behind[watch.id] = watch
            live.remove(watch.name, watch.wanted.range)
        } else if watch.next <= revision {
            return
        }
        watch.next = revision
    }

    /// What the stream lacks of the past; nil when it lacks nothing, or was asked for already. Watches whose past is gone end here.
    mutating func question(of number: UInt64, into deliveries: inout [Delivery]) -> Question? {
        guard let stream = streams[number], stream.asked.isEmpty else { return nil }
        var behind: [WatchedRange] = []
        for watch in stream.behind.values.sorted(by: { $0.id < $1.id }) {
            if watch.next < revisions.compacted {
                end(watch, compacted: revisions.compacted, into: &deliveries)
            } else {
                behind.append(watch)
            }
        }
        guard let first = behind.map(\.next).min() else {
            // The last watch that held up a progress request may just have ended.
            tellProgress(of: stream, into: &deliveries)
            return nil
        }
        lastNumber += 1
        (stream.asked, stream.question) = (behind, lastNumber)
        return Question(
            number: lastNumber, stream: number, from: min(first, revisions.current + 1), ranges: behind.map(\.wanted.range),
            wantsPrevious: behind.contains { $0.wanted.wantsPrevious })
    }

    /// What the apply thread has found.
    ///
    /// - Parameter next: the revision behind those that were looked at.
    mutating func answered(_ question: Question, _ events: [RevisionEvent], next: Int64, at now: Int64, into deliveries: inout [Delivery]) {
        // One that was asked of the tree before this one is answered late, and another took its place.
        guard let stream = streams[question.stream], stream.question == question.number else { return }
        let shared = events.map { SharedRevisionEvent($0) }
        let asked = stream.asked
        (stream.asked, stream.question) = ([], nil)
        // One that did not take what it was given before looks for that anew.
        for watch in asked where !watch.isOver && watch.next >= question.from {
            let wanted = shared.filter { watch.wants($0.event) }
            watch.next = max(watch.next, next)
            if !wanted.isEmpty {
                watch.toldAt = now
                deliveries.append(.pastRevisions(watch, wanted, revision: revisions.current))
            }
            if next > revisions.current {
                watch.isLive = true
                stream.notBehind(watch)
                live.insert(watch.name, watch.wanted.range)
            }
        }
        deliveries.append(.flushRevisions(stream))
        tellProgress(of: stream, into: &deliveries)
        deliveries.append(.feed(stream))
    }

    /// Another tree, which is at `current`, has taken the place of this one. Nobody here has seen what came between, so all look for it in the history.
    ///
    /// - Returns: the streams that are to be fed.
    mutating func startAgain(current: Int64, compacted: Int64) -> [UInt64] {
        let next = revisions.current + 1
        for stream in streams.values {
            (stream.asked, stream.question) = ([], nil)
            // Some wait for a revision that is far ahead.
            for watch in stream.watches.values where watch.isLive { fallBehind(watch, at: max(watch.next, next)) }
        }
        follow(current: current, compacted: compacted)
        return streams.keys.sorted()
    }

    // MARK: Progress

    mutating func wantProgress(of token: WatchStreamToken, into deliveries: inout [Delivery]) {
        guard let stream = streams[token.number] else { return }
        stream.wantsProgress = true
        tellProgress(of: stream, into: &deliveries)
    }

    /// A word about a revision is true when everything up to it was given to all watches of the stream; until then it waits.
    ///
    /// It also waits while the revision is below a watch's start revision minus one. A client resumes after the last revision it
    /// was told, so it would go back and receive events twice (etcd#20221).
    private mutating func tellProgress(of stream: RevisionWatchStream, into deliveries: inout [Delivery]) {
        guard stream.wantsProgress, stream.isUpToDate else { return }
        guard stream.reachStarts(at: revisions.current) else {
            awaitingStart.insert(stream.number)
            return
        }
        stream.wantsProgress = false
        deliveries.append(.progress(stream, watch: nil, revision: revisions.current))
    }

    private mutating func retryProgress(into deliveries: inout [Delivery]) {
        guard !awaitingStart.isEmpty else { return }
        let numbers = awaitingStart.sorted()
        awaitingStart = []
        for number in numbers {
            if let stream = streams[number] { tellProgress(of: stream, into: &deliveries) }
        }
    }

    /// From time to time, to those that have heard of nothing.
    mutating func remind(at now: Int64, into deliveries: inout [Delivery]) {
        for stream in streams.values {
            for watch in stream.watches.values
            where watch.wanted.wantsProgress && watch.isLive && now - watch.toldAt >= progressInterval {
                guard watch.acceptsProgress(at: revisions.current) else { continue }
                watch.toldAt = now
                deliveries.append(.progress(stream, watch: watch.id, revision: revisions.current))
            }
        }
    }

    mutating func endAll(_ reason: Unavailable, into deliveries: inout [Delivery]) {
        for stream in streams.values.sorted(by: { $0.number < $1.number }) {
            for watch in stream.watches.values { watch.isOver = true }
            (stream.watches, stream.behind, stream.asked) = ([:], [:], [])
            deliveries.append(
                .other {
                    guard !stream.isOver else { return }
                    stream.isOver = true
                    stream.sink.ended(reason)
                })
        }
        streams = [:]
        live = WatchRanges()
        touched = []
        awaitingStart = []
        wantingPrevious = 0
    }
}

/// The watches of one client's stream. Confined to the loop.
final class RevisionWatchStream {
    let number: UInt64
    let sink: any RevisionWatchSink
    fileprivate(set) var watches: [Int64: WatchedRange] = [:]
    /// Those that are not live: each new one is among them, and must not cost a look at all others.
    fileprivate var behind: [Int64: WatchedRange] = [:]
    /// Start revisions, by watch, that were more than one above the member's revision when last checked.
    fileprivate var futureStarts: [Int64: Int64] = [:]
    /// The apply thread looks into the past for these.
    fileprivate var asked: [WatchedRange] = []
    /// By this question.
    fileprivate var question: UInt64?
    /// Its client has asked how far it has heard.
    var wantsProgress = false
    /// It is told nothing any more.
    fileprivate(set) var isOver = false

    fileprivate init(_ number: UInt64, _ sink: any RevisionWatchSink) {
        self.number = number
        self.sink = sink
    }

    var isUpToDate: Bool { behind.isEmpty }

    /// Forgets start revisions up to `revision + 1`, and returns whether those were all.
    fileprivate func reachStarts(at revision: Int64) -> Bool {
        while let (watch, start) = futureStarts.first {
            guard start - 1 <= revision else { return false }
            futureStarts[watch] = nil
        }
        return true
    }

    fileprivate func notBehind(_ watch: WatchedRange) {
        behind[watch.id] = nil
        // A table that was large once takes as long to look through when it is empty.
        if behind.isEmpty { behind = [:] }
    }
}

/// One watch of a stream.
final class WatchedRange {
    let wanted: RevisionWatch
    let stream: RevisionWatchStream
    /// The first revision that it was not given, while it is behind; what it began with, while it is live.
    fileprivate(set) var next: Int64
    fileprivate(set) var isLive = false
    fileprivate(set) var isOver = false
    fileprivate var gathered: [SharedRevisionEvent] = []
    /// When it last heard of anything; steady nanoseconds.
    fileprivate var toldAt: Int64

    fileprivate init(_ wanted: RevisionWatch, of stream: RevisionWatchStream, next: Int64, toldAt: Int64) {
        self.wanted = wanted
        self.stream = stream
        self.next = next
        self.toldAt = toldAt
    }

    var id: Int64 { wanted.id }
    fileprivate var name: RevisionWatchDesk.WatchName { .init(stream: stream.number, watch: id) }

    /// News that waited to be delivered: not when the client did not take what came before them, but also when the watch has left off behind them.
    func takes(_ events: [SharedRevisionEvent]) -> Bool { isLive || events.first.map { $0.event.state.modified < next } ?? false }

    /// Whether `revision` is at least the start revision minus one, which the client has already seen.
    fileprivate func acceptsProgress(at revision: Int64) -> Bool { wanted.since <= 0 || wanted.since - 1 <= revision }

    fileprivate func wants(_ event: RevisionEvent) -> Bool {
        event.state.modified >= next && !(event.isDeletion ? wanted.withoutDeletions : wanted.withoutPuts)
            && wanted.range.contains(event.state.key)
    }
}
