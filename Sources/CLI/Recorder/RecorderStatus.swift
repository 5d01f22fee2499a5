import ClientAPI
import Codec
import DequeModule
import HTTPTransport
import History
import NIOCore
import ReplicaRuntime
import Synchronization

/// The progress of a recorder, for any thread. It serves `/metrics` and the probes.
package final class RecorderStatus: HTTPResponder, Sendable {
    private struct State {
        var revision: Int64 = 0
        var confirmedRevision: Int64 = 0
        var sourceRevision: Int64 = 0
        /// The readings of the cluster's revision that the recording has not reached, with their monotonic times.
        var readings = Deque<(revision: Int64, time: MonotonicTime)>()
        /// The time of the last reading that it has reached.
        var currentAt = WallClock.monotonic
        var isOpened = false
        /// Whether a reading has been reached since the last interruption.
        var isFollowing = false
        var isHistoryInterrupted = false
        var gaps: UInt64 = 0
        var timelines: UInt64 = 0
        var archiver = ArchiverStatus()
    }

    private static let maxReadings = 3600
    private static let maxReadyLagSeconds: Int64 = 60
    private let state = Mutex(State())

    var sourceRevision: Int64 { state.withLock { $0.sourceRevision } }

    /// Until the first reading is reached, the lag is the age of the last recorded change.
    func noteOpened(age: Int64) {
        state.withLock {
            if !$0.isOpened {
                $0.isOpened = true
                $0.currentAt = WallClock.monotonic - max(age, 0)
            }
        }
    }

    func noteSource(revision: Int64) {
        state.withLock {
            $0.sourceRevision = revision
            if $0.readings.count < Self.maxReadings { $0.readings.append((revision, WallClock.monotonic)) }
        }
    }

    func noteRecorded(by store: RecordingStore) {
        let revision = store.loggedRevision
        let confirmed = store.confirmedRevision
        let archiver = store.archiverStatus
        let isConfirmed = store.isConfirmed
        let isHistoryInterrupted = store.isHistoryInterrupted
        state.withLock { state in
            state.revision = revision
            state.confirmedRevision = confirmed
            state.archiver = archiver
            state.isHistoryInterrupted = isHistoryInterrupted
            while isConfirmed, let first = state.readings.first, first.revision <= confirmed {
                state.currentAt = state.readings.removeFirst().time
                state.isFollowing = true
            }
        }
    }

    /// Drops the readings, which may be those of another cluster.
    func noteInterruption() {
        state.withLock {
            $0.isFollowing = false
            $0.readings = []
        }
    }

    func noteGap() { state.withLock { $0.gaps += 1 } }

    func noteNewTimeline() {
        state.withLock {
            $0.timelines = $0.timelines + 1
            $0.readings = []
            $0.sourceRevision = 0
        }
    }

    package func respond(to request: HTTPRequest, on exchange: HTTPExchange) {
        let now = state.withLock { $0 }
        let lag = (WallClock.monotonic - now.currentAt) / 1_000_000_000
        switch request.target {
        case "/metrics": break
        case "/readyz" where !now.isFollowing || lag > Self.maxReadyLagSeconds:
            let text = "the recording is not known to be current; read the recorder's log\n"
            return exchange.respond(.serviceUnavailable, .text, body: ByteBuffer(string: text))
        case "/readyz" where now.isHistoryInterrupted:
            let text = "the history cannot be written; read the recorder's log\n"
            return exchange.respond(.serviceUnavailable, .text, body: ByteBuffer(string: text))
        case "/readyz", "/livez": return exchange.respond(.ok, .text, body: ByteBuffer(string: "ok\n"))
        default: return exchange.respond(.notFound, .text)
        }
        var page = ByteBuffer()
        func write(_ name: String, _ kind: MetricKind, _ value: some BinaryInteger, _ help: String) {
            page.writeMetric("etclite_recorder_" + name, kind, UInt64(clamping: value), help: help)
        }
        write("revision", .gauge, now.revision, "Last revision that is durably recorded.")
        write("confirmed_revision", .gauge, now.confirmedRevision, "Last revision that no comparison can discard.")
        write(
            "lag_revisions", .gauge, now.sourceRevision - now.revision,
            "Number of known revisions that are not recorded yet.")
        write(
            "lag_seconds", .gauge, lag,
            "Age of the newest reading of the cluster's revision that the recording has reached, in seconds.")
        write("gaps_total", .counter, now.gaps, "Number of times that revisions were missed.")
        write(
            "timelines_total", .counter, now.timelines,
            "Number of times that a restored or different cluster was found.")
        HistoryMetrics(status: now.archiver).write(into: &page)
        exchange.respond(.ok, .prometheus, body: page)
    }
}
