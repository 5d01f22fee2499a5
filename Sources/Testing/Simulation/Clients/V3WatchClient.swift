import MVCC
import ReplicaCore

/// A client with one v3 watch stream. It adds and cancels watches, asks for progress, stops reading now and then, and
/// resumes on another member when its stream ends.
final class V3WatchClient: MVCCWatchSink, BackgroundClient {
    private struct Watch {
        var options: MVCCWatch
        var cursor: WatchCursor
        /// Whether the current stream has confirmed the watch.
        var isCreated = false
        /// The pieces of a large revision that the current stream has delivered.
        var held: [SharedMVCCEvent] = []
    }

    private unowned let world: World
    private var random: SimulatedRandom
    private var stream: (process: MemberProcess, token: WatchStreamToken)?
    private var watches: [Watch] = []
    private var lastID: Int64 = 0
    /// The number of further deliveries that the client reads before it stalls.
    private var credit = Int.max

    init(_ world: World, _ random: SimulatedRandom) {
        self.world = world
        self.random = random
    }

    var isCurrent: Bool { watches.allSatisfy { $0.cursor.isCurrent(world.checks.revisions) } }

    func act() -> UInt64 {
        if let stream, let member = world.running(stream.process) {
            if member.pausedUntil <= world.now { world.step(stream.process) { act(on: $0, stream.token) } }
        } else if let member = world.pickServer(&random), member.pausedUntil <= world.now {
            world.step(member.process) { open(on: $0) }
        }
        return random.skewed(1_000...1_000_000)
    }

    private func open(on member: SimulatedMember) {
        let token = member.replica.v3Watches.open(self)
        stream = (member.process, token)
        credit = .max
        for position in watches.indices {
            watches[position].isCreated = false
            watches[position].held = []
            watches[position].options.since = watches[position].cursor.next
            world.count("watches resumed")
        }
        for watch in watches { member.replica.v3Watches.add(watch.options, to: token) }
    }

    private func act(on member: SimulatedMember, _ token: WatchStreamToken) {
        let server = member.replica.v3Watches
        // In the calm phase the client stays, because a new stream would hide a watcher that is stuck.
        if !world.isMember(member.id) || !world.isCalm && random.happens(5) {
            stream = nil
            return server.close(token)
        }
        if credit == 0, world.isCalm || random.happens(50) {
            credit = world.isCalm || random.happens(50) ? .max : 1 + random.below(3)
            server.resume(token)
        }
        guard !world.isCalm else { return }
        switch random.below(10) {
        case 0...2 where watches.count < 4: server.add(newWatch(), to: token)
        case 3 where !watches.isEmpty:
            server.cancel(watch: watches.remove(at: random.below(watches.count)).options.id, of: token)
        case 4...5 where credit > 0: credit = random.below(4)
        case 6...8: server.requestProgress(of: token)
        default: break
        }
    }

    private func newWatch() -> MVCCWatch {
        lastID += 1
        let key = Array("x\(random.below(8))".utf8)
        let ranges = [
            KeyRange([], .open), KeyRange(key), KeyRange(key, .open), KeyRange(Array("k".utf8), .before(key)),
        ]
        var options = MVCCWatch(id: lastID, range: random.pick(ranges))
        // Usually in the past, sometimes compacted or in the future.
        if random.happens(60) { options.since = max(1, world.checks.revisions.current + 5 - Int64(random.below(50))) }
        options.wantsPrevious = random.happens(30)
        options.wantsProgress = random.happens(50)
        options.withoutPuts = random.happens(10)
        options.withoutDeletions = random.happens(10)
        let cursor = WatchCursor(
            options.range, since: options.since, puts: !options.withoutPuts, deletions: !options.withoutDeletions,
            previous: options.wantsPrevious)
        watches.append(Watch(options: options, cursor: cursor))
        world.count(options.since == 0 ? "watches from now" : "watches from a revision")
        return options
    }

    // MARK: The sink

    var acceptsEvents: Bool {
        if credit == 0 { world.count("watch deliveries to a stalled client") }
        return credit > 0
    }

    func created(watch: Int64, revision: Int64) {
        guard let position = position(of: watch) else { return }
        watches[position].isCreated = true
        watches[position].cursor.created(at: revision)
    }

    func events(_ events: [SharedMVCCEvent], watch: Int64, revision: Int64?) {
        credit -= 1
        guard let position = position(of: watch) else { return }
        world.count("watch deliveries")
        world.checks.addToDigest(12, UInt64(watch), UInt64(revision ?? 0), UInt64(events.count))
        world.checks.check { () throws(Violation) in
            try watches[position].cursor.received(events.map(\.event), world.checks.revisions)
        }
    }

    func hold(_ events: [SharedMVCCEvent], watch: Int64) {
        if let position = position(of: watch) { watches[position].held += events }
    }

    func endHolding(watch: Int64, sendingAt revision: Int64?) {
        guard let position = position(of: watch) else { return }
        let held = watches[position].held
        watches[position].held = []
        guard let revision else { return }
        world.count("revisions delivered in pieces")
        // The revision is sent even if the client has stalled meanwhile.
        if credit == 0 { credit = 1 }
        events(held, watch: watch, revision: revision)
    }

    func progress(watch: Int64?, revision: Int64) {
        world.count(watch == nil ? "watch progress responses" : "watch progress notifications")
        for position in watches.indices where watches[position].isCreated && (watch ?? id(position)) == id(position) {
            world.checks.check { () throws(Violation) in
                try watches[position].cursor.progressed(to: revision, world.checks.revisions)
            }
        }
    }

    func cancelled(watch: Int64, compacted: Int64?, revision: Int64) {
        guard let position = position(of: watch) else { return }
        world.count("watches cancelled by a compaction")
        let cursor = watches.remove(at: position).cursor
        world.checks.check { () throws(Violation) in
            try cursor.cancelled(compacted: compacted ?? 0, world.checks.revisions)
        }
    }

    func flush() {}
    func ended(_ reason: Unavailable) { stream = nil }

    private func id(_ position: Int) -> Int64 { watches[position].options.id }
    private func position(of watch: Int64) -> Int? { watches.firstIndex { $0.options.id == watch } }
}
