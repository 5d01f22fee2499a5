import Codec
import GoCompat
import ReplicaCore
import ReplicaRuntime
import Synchronization

/// The durations above which a request is logged.
package struct SlowRequestThresholds: Equatable, Sendable {
    /// `--warning-apply-duration`.
    package var applyNanoseconds: Int64 = 100_000_000
    /// `--warning-unary-request-duration`.
    package var unaryNanoseconds: Int64 = 300_000_000

    package init() {}

    /// A larger response is logged however fast it was, since it delays other requests. An operator who raises the time
    /// limit wants fewer lines, so that turns this off.
    var responseBytes: Int { unaryNanoseconds > Self().unaryNanoseconds ? .max : 16 << 20 }
}

/// Logs slow requests with etcd's messages and fields, and adds the user and where the time went. Confined to the
/// replica's event loop.
package final class SlowRequestLog {
    private let thresholds: SlowRequestThresholds
    private let write: (ZapEntry) -> Void
    private let shared: SharedClientState
    /// The slow requests since the last line that exceeded the budget.
    private var suppressed = 0
    /// All slow requests, logged or not.
    package private(set) var total: UInt64 = 0
    /// The reads that took longer than `--warning-apply-duration`, which etcd counts as slow applies.
    package private(set) var slowReads: UInt64 = 0

    package init(
        _ thresholds: SlowRequestThresholds, shared: SharedClientState = SharedClientState(),
        write: @escaping (ZapEntry) -> Void
    ) {
        self.shared = shared
        self.thresholds = thresholds
        self.write = write
    }

    package func isSlow(_ trace: RequestTrace, at now: MonotonicTime) -> Bool {
        now - trace.start > thresholds.unaryNanoseconds || trace.applyDuration(ready: now) > thresholds.applyNanoseconds
    }

    /// Logs a request whose response has now been sent, if it was slow.
    package func finish(_ report: RequestReport) {
        let trace = report.trace
        let end = WallClock.monotonic
        let took = trace.applyDuration(ready: report.ready)
        let isSlowApply = took > thresholds.applyNanoseconds
        let isSlowCall =
            end - trace.start > thresholds.unaryNanoseconds || trace.responseBytes > thresholds.responseBytes
        guard isSlowApply || isSlowCall else { return }
        total += 1
        if isSlowApply, trace.isReadOnly { slowReads += 1 }
        guard shared.slowRequestLines.withLock({ $0.take(at: end) }) else {
            suppressed += 1
            return
        }
        let summary = report.summarize()
        if isSlowApply {
            let count = summary.keysReturned.map { "range_response_count:\($0) " } ?? ""
            var entry = ZapEntry(
                "apply request took too long",
                [
                    "took": Duration.nanoseconds(took),
                    "expected-duration": Duration.nanoseconds(thresholds.applyNanoseconds),
                    "prefix": trace.isReadOnly ? (summary.isTransaction ? "read-only txn " : "read-only range ") : "",
                    "request": summary.request,
                    "response": summary.responseBytes > 0 ? "\(count)size:\(summary.responseBytes)" : "",
                ])
            entry.add("method", report.method)
            entry.add("remote", report.remote)
            write(entry, endingWithDetailsOf: report, at: end)
        }
        if isSlowCall {
            let entry = ZapEntry(
                "request stats",
                [
                    "start time": RFC3339(nanoseconds: WallClock.systemTime - (end - trace.start)).text(.microseconds),
                    "time spent": Duration.nanoseconds(end - trace.start), "remote": report.remote,
                    "response type": report.method, "request count": summary.requestCount,
                    "request size": trace.requestBytes,
                    "response count": summary.responseCount, "response size": summary.responseBytes,
                    "request content": summary.request,
                ])
            write(entry, endingWithDetailsOf: report, at: end)
        }
    }

    private func write(_ entry: ZapEntry, endingWithDetailsOf report: RequestReport, at end: MonotonicTime) {
        var entry = entry
        entry.add("user", report.user)
        if let error = report.error { entry.add("error", error) }
        if report.hasStages {
            let trace = report.trace
            let send = trace.send(ready: report.ready, end: end)
            let queue = end - trace.start - trace.consensus - trace.fsync - trace.apply - send
            let stages = [
                ("queue", queue), ("consensus", trace.consensus), ("fsync", trace.fsync), ("apply", trace.apply),
                ("send", send),
            ]
            for (name, nanoseconds) in stages { entry.add(name, Duration.nanoseconds(max(0, nanoseconds))) }
        }
        if suppressed > 0 { entry.add("suppressed", suppressed) }
        suppressed = 0
        write(entry)
    }
}
