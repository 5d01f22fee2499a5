import Codec
import DequeModule
import Primitives

/// Runs the jobs of watches in order, in slices between which the event loop serves Raft.
///
/// A job ends, with all the steps that it adds, before the next one begins. Jobs run among the callbacks of an update,
/// so they may call sinks; a sink that calls back only submits another job. Work is counted instead of timed, so that
/// it is deterministic.
final class WatchQueue: ReplicaComponent {
    let context: ReplicaContext
    /// The nanoseconds for which the running job has waited.
    private(set) var delay: Int64 = 0
    private let jobs = WorkQueue<(body: () -> Void, bytes: Int, submittedAt: MonotonicTime)>()
    private let steps = WorkQueue<() -> Bool>()
    private var queuedBytes = 0
    private var slice: (start: MonotonicTime, cost: Int) = (.zero, 0)
    private var isRunning = false
    private var isPaused = false

    /// Long enough for the other tasks of the tick to end, so that the loop polls its sockets.
    private static let pauseNanoseconds: Int64 = 500_000
    /// Jobs that begin within this time share a slice.
    private static let sliceNanoseconds: Int64 = 5_000_000
    /// Above this, each new job runs a slice at once, which slows their source.
    private static let maxQueuedBytes = 32 << 20
    private static let jobBytes = 256

    init(_ context: ReplicaContext) { self.context = context }

    var isIdle: Bool { !isRunning && !isPaused }

    /// - Parameter bytes: The memory that the job retains.
    func submit(bytes: Int = 0, _ body: @escaping () -> Void) {
        let now = timers.monotonic
        jobs.append((body, bytes + Self.jobBytes, now))
        queuedBytes += bytes + Self.jobBytes
        guard !isRunning, !isPaused || queuedBytes > Self.maxQueuedBytes else { return }
        if isPaused || now - slice.start >= Self.sliceNanoseconds { slice = (now, 0) }
        runAfterUpdate()
    }

    /// Adds a step to the running job, which is repeated until it returns false.
    func repeatStep(_ step: @escaping () -> Bool) { steps.append(step) }

    /// Adds a step for each element, and releases the elements one by one.
    func addSteps<Element>(for elements: some Sequence<Element>, _ body: @escaping (Element) -> Void) {
        var remaining = Deque(elements)
        repeatStep { remaining.popFirst().map(body) != nil }
    }

    /// Accounts for more than the simplest step, which costs 1.
    func charge(_ cost: Int) { slice.cost += cost }

    /// Jobs refer to the queue's owner, so a replica that is dropped between two slices must discard them.
    func discard() {
        jobs.removeAll()
        steps.removeAll()
    }

    private func runAfterUpdate() {
        isRunning = true
        work.perform { work.add(.other(runSlice)) }
    }

    private func runSlice() {
        defer { isRunning = false }
        while slice.cost < context.configuration.watchSliceCost {
            slice.cost += 1
            if let step = steps.first {
                if !step() { steps.popFirst() }
            } else {
                guard let job = jobs.popFirst() else { return }
                queuedBytes -= job.bytes
                delay = timers.monotonic - job.submittedAt
                job.body()
            }
        }
        if isPaused { return }
        isPaused = true
        timers.schedule(after: Self.pauseNanoseconds) { [self] in
            slice = (timers.monotonic, 0)
            isPaused = false
            runAfterUpdate()
        }
    }
}
