import ReplicaCore
import V2Store

/// A client that follows one v2 key, or all of them, with long polls and streams on any member.
final class V2WatchClient: WatchSink, BackgroundClient {
    private unowned let world: World
    private var random: SimulatedRandom
    private var watch: (process: MemberProcess, token: WatchToken)?
    private var isOpen = false
    private var isStream = false
    private var path = TreePath.root
    /// The first index that the client has not seen; 0 until a watch from the current index has started.
    private var next: UInt64 = 0
    private var startIndex: UInt64 = 0

    init(_ world: World, _ random: SimulatedRandom) {
        self.world = world
        self.random = random
    }

    var isCurrent: Bool { next > 0 && world.checks.v2Events.first(of: path, from: next) == nil }

    func act() -> UInt64 {
        if isOpen, let watch, let member = world.running(watch.process) {
            // In the calm phase the client stays, because a new watch would hide one that is stuck.
            if member.pausedUntil <= world.now, !world.isMember(member.id) || !world.isCalm && random.happens(5) {
                isOpen = false
                world.step(watch.process) { $0.replica.v2Watches.cancel(watch.token) }
            }
        } else if let member = world.pickServer(&random), member.pausedUntil <= world.now {
            if !world.isCalm, random.happens(10) {
                path = random.happens(50) ? .root : World.path(of: world.workload.currentKey(&random))
                next = 0
            }
            isOpen = true
            isStream = random.happens(50)
            world.step(member.process) { member in
                let token = member.replica.v2Watches.watch(
                    path, recursive: path.isRoot, isStream: isStream, since: next, sink: self)
                watch = (member.process, token)
            }
        }
        return world.isCalm ? 20_000 : random.skewed(1_000...1_000_000)
    }

    // MARK: The sink

    func started(index: UInt64) {
        startIndex = index
        if next == 0 { next = index + 1 }
    }

    func cleared(oldest: UInt64, index: UInt64) {
        world.count("v2 watches of a cleared index")
        if next >= oldest {
            world.checks.report("v2 watch history", "index \(next) was rejected, but the oldest is \(oldest)")
        }
        isOpen = false
        next = 0
    }

    func push(_ shared: SharedEvent, twice: Bool) {
        let event = shared.event
        world.count("v2 watch events")
        world.checks.addToDigest(13, event.index)
        world.checks.check { () throws(Violation) in try world.checks.v2Events.check(event, of: path, next: next) }
        next = event.index + 1
        // An event from the history also ends a stream.
        if !isStream || event.index <= startIndex { isOpen = false }
    }

    func flushEvents() {}
    func ended() { isOpen = false }
    func unavailable(_ reason: Unavailable) { isOpen = false }
}
