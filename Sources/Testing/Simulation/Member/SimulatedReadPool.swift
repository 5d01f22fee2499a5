import Codec
import MVCC
import ReplicaCore
import StateStore
import StorageFiles
import Workers

/// The read pool. Most reads run soon, but some only after flushes, compactions and snapshots have changed the file.
final class SimulatedReadPool: DetachedReads {
    private let loop: SimulatedLoop
    /// The number of files that snapshots have replaced.
    private var installs = 0
    /// Whether the state database is closed.
    private(set) var isSuspended = true

    init(_ loop: SimulatedLoop) { self.loop = loop }

    func run(_ job: @escaping (RevisionReader) throws(StorageError) -> Void) {
        loop.run(after: drawDelay()) { [self] (member) throws(StorageError) in
            guard !isSuspended else { return loop.run(after: 10_000) { _ in self.run(job) } }
            // The clock makes a read yield after some of its rows.
            var now = MonotonicTime.zero
            func readClock() -> MonotonicTime {
                now += 1_500_000
                return now
            }
            // The connection is shared with the apply thread, which has no transaction open between its steps.
            let file = RevisionReader(
                member.stateReader, member.stateMachine.publishedBuffers, now: readClock, isRetained: { _ in false })
            try job(file)
            try file.endRead()
            loop.world.count("detached reads")
        }
    }

    /// Tries a first step as a connection loop does, with so few pages that it often has to leave it to the pool.
    func stepOnLoop(_ cursor: ReadCursor, _ file: RevisionReader, maxPages: Int32) throws(StorageError)
        -> RevisionReader.Step?
    {
        try file.beginRead()
        file.releaseCache()
        let step: RevisionReader.Step? = file.stepWithoutWaiting(cursor, maxPages: maxPages)
        loop.world.count(step == nil ? "reads that missed on the loop" : "reads on the loop")
        return step
    }

    /// Passes what a read has counted to the state machine, possibly after the keys have changed again.
    func deliver(_ counts: BucketCounts) {
        if counts.isEmpty { return }
        let installs = installs
        loop.run(after: drawDelay()) { [self] in if self.installs == installs { $0.stateMachine.learn(counts) } }
    }

    func suspend() {
        isSuspended = true
        installs += 1
    }

    func resume(_ machine: StateMachine) { isSuspended = false }
    func beginStep(_ machine: StateMachine) {}
    func endStep(_ machine: StateMachine) {}
    func submit(_ listing: V2Listing) { preconditionFailure("simulation: no v2 directory is that large") }
    func submit(_ scan: V2WatchScan) { preconditionFailure("simulation: no v2 history is that long") }

    /// The limits are small and random, so that short runs see the history in many chunks.
    func handle(_ request: CatchUpRequest, _ machine: StateMachine) throws(StorageError) -> LoopMessage? {
        guard case .revisions(let query) = request else {
            preconditionFailure("simulation: no lease has that many keys")
        }
        let maxChanges = 1 + loop.random.below(50)
        let maxBytes = 1 + loop.random.below(5000)
        let pieceLimit = RangeLimit(keys: 1 + maxChanges % 4)
        let bug = loop.world.settings.plantedBug
        func message(_ found: RevisionChunk) -> LoopMessage {
            let (events, next) = bug?.distort(history: found.events, next: found.next) ?? (found.events, found.next)
            return .changes(query, events, next: next, rest: found.rest)
        }
        guard machine.isRevisionStored(from: query.from, cursor: query.cursor) else {
            return message(
                try machine.catchUp(
                    from: query.from, cursor: query.cursor, in: query.ranges, wantsPrevious: query.wantsPrevious,
                    maxChanges: maxChanges, maxBytes: maxBytes, pieceLimit: pieceLimit, compacted: query.compacted))
        }
        if query.wantsPrevious { machine.wantsPrevious = true }
        let history = machine.detachCatchUp(
            from: query.from, cursor: query.cursor, in: query.ranges, wantsPrevious: query.wantsPrevious,
            maxChanges: maxChanges, maxBytes: maxBytes, pieceLimit: pieceLimit, compacted: query.compacted)
        run { [loop] (file) throws(StorageError) in loop.post(message(try history.run(on: file))) }
        return nil
    }

    private func drawDelay() -> UInt64 {
        loop.random.happens(15) && !loop.world.isQuiet
            ? loop.random.below(UInt64(700_000)) : loop.random.below(UInt64(200))
    }
}
