import Codec
import MVCC
import ReplicaCore
import ReplicaRuntime

/// The notes that are taken on every request, in case it turns out to be slow.
package struct RequestTrace {
    package let start: MonotonicTime
    /// The decoded request of the KV service.
    package var operation: Operation?
    package var isReadOnly = false
    package var requestBytes = 0
    var responseBytes = 0
    /// The keys that a range has returned so far, and the number of keys in it.
    package var rangeKeys: (returned: Int, total: Int) = (0, 0)

    /// The sums over the steps of the request, such as the chunks of a range.
    package private(set) var consensus: Int64 = 0
    private(set) var fsync: Int64 = 0
    private(set) var apply: Int64 = 0
    /// The time that the apply thread spent on the write alone.
    private(set) var execution: Int64 = 0
    /// The time between chunks, in which the previous one was encoded and sent.
    private var betweenChunks: Int64 = 0
    private var lastStep: (end: MonotonicTime, hasResult: Bool)?

    package init(start: MonotonicTime = WallClock.monotonic) { self.start = start }

    /// Whether the apply thread has produced a result, which may be a rejection.
    var hasResult: Bool { lastStep?.hasResult ?? false }

    /// Adds a step that the replica has just completed.
    package mutating func add(_ timing: RequestTiming?) {
        // An older step belongs to another request, whose completion handler has started this one.
        guard let timing, timing.submitted >= start else { return }
        let end = timing.completed ?? WallClock.monotonic
        if let lastStep, lastStep.hasResult, isReadOnly { betweenChunks += timing.submitted - lastStep.end }
        if let proposed = timing.proposed {
            let agreement = max(0, (timing.dispatched ?? end) - proposed)
            fsync += min(timing.fsync, agreement)
            consensus += max(0, agreement - timing.fsync)
        }
        if let dispatched = timing.dispatched { apply += end - dispatched }
        execution += timing.execution
        lastStep = (end, timing.dispatched != nil && timing.completed != nil)
    }

    /// The duration that etcd compares with `--warning-apply-duration`: all of a read, but of a write only its
    /// execution.
    ///
    /// - Parameter ready: The time at which the response existed.
    func applyDuration(ready: MonotonicTime) -> Int64 { isReadOnly ? ready - start : execution }

    /// The time spent on encoding and sending the response, if it existed at `ready` and had left at `end`.
    package func send(ready: MonotonicTime, end: MonotonicTime) -> Int64 {
        betweenChunks + (end - (lastStep?.end ?? ready))
    }
}
