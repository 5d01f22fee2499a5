import StateStore
import StorageFiles

/// The read pool. Most reads run soon, but some only after flushes, compactions and snapshots have changed the file.
final class SimulatedReadPool {
    private let loop: SimulatedLoop
    /// The number of files that snapshots have replaced.
    private var installs = 0

    init(_ loop: SimulatedLoop) { self.loop = loop }

    func run(_ job: @escaping (RevisionReader) throws(StorageError) -> Void) {
        loop.run(after: drawDelay()) { [loop] (member) throws(StorageError) in
            // The clock makes a read yield after some of its rows.
            var now: Int64 = 0
            func readClock() -> Int64 {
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

    /// Passes what a read has counted to the state machine, possibly after the keys have changed again.
    func deliver(_ counts: BucketCounts) {
        if counts.isEmpty { return }
        let installs = installs
        loop.run(after: drawDelay()) { [self] in if self.installs == installs { $0.stateMachine.learn(counts) } }
    }

    func discardCounts() { installs += 1 }

    private func drawDelay() -> UInt64 {
        loop.random.happens(15) && !loop.world.isQuiet ? loop.random.below(UInt64(700_000)) : loop.random.below(UInt64(200))
    }
}
