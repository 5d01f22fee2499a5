import Foundation
import Synchronization
import TestSupport

/// Ordinary clients of each member that keep writing through every fault. They record their writes in a ledger and
/// measure, per member, how long they wait.
final class ServiceProbe: Sendable {
    private struct GapMetrics {
        var lastAcknowledged = 0.0
        var longestGap = 0.0
    }

    private struct State {
        var metrics: [GapMetrics]
        /// Write latencies in seconds since the last `drainLatencies`.
        var latencies: [Double] = []
    }

    let ledger = Ledger()
    private let state: Mutex<State>
    private let isStopping = Mutex(false)
    private let group = DispatchGroup()

    /// The writers per member, and their pause between requests. The probe must detect outages without saturating a
    /// small host.
    private static let writers = 2
    private static let pauseMicroseconds: UInt32 = Soak.isEnabled ? 4000 : 150_000
    /// Longer than any server-side timeout.
    private static let timeoutSeconds = 20
    private static let maxLatencySamples = 200_000

    init(_ ports: [UInt16]) {
        state = Mutex(State(metrics: ports.map { _ in GapMetrics(lastAcknowledged: monotonicSeconds) }))
        for (member, port) in ports.enumerated() {
            for writer in 0..<Self.writers {
                group.enter()
                Thread.detachNewThread {
                    self.write(member, port, member * Self.writers + writer)
                    self.group.leave()
                }
            }
        }
    }

    func stop() throws {
        isStopping.withLock { $0 = true }
        guard group.wait(timeout: .now() + 60) == .success else {
            throw Failure("timed out waiting for a probe client")
        }
    }

    /// Restarts the measurement of gaps.
    func reset() {
        state.withLock { state in
            for member in state.metrics.indices {
                state.metrics[member] = GapMetrics(lastAcknowledged: monotonicSeconds)
            }
        }
    }

    /// The longest interval, including the current one, in which the member acknowledged no write.
    func longestGap(of member: Int) -> Double {
        state.withLock { max($0.metrics[member].longestGap, monotonicSeconds - $0.metrics[member].lastAcknowledged) }
    }

    /// Whether every member has acknowledged a write since `moment`, given in `monotonicSeconds`.
    func wereAllServed(since moment: Double) -> Bool {
        state.withLock { $0.metrics.allSatisfy { $0.lastAcknowledged > moment } }
    }

    /// Returns percentiles, in milliseconds, of the write latencies since the last call.
    func drainLatencies() -> (p50: Double, p99: Double) {
        let sorted = state.withLock { state in
            defer { state.latencies = [] }
            return state.latencies
        }.sorted()
        guard !sorted.isEmpty else { return (0, 0) }
        return (sorted[sorted.count / 2] * 1000, sorted[sorted.count * 99 / 100] * 1000)
    }

    private func recordAcknowledgement(_ member: Int, _ start: Double) {
        let now = monotonicSeconds
        state.withLock { state in
            let gap = now - state.metrics[member].lastAcknowledged
            state.metrics[member].longestGap = max(state.metrics[member].longestGap, gap)
            state.metrics[member].lastAcknowledged = now
            if state.latencies.count < Self.maxLatencySamples { state.latencies.append(now - start) }
        }
    }

    /// Never rewrites a key after an unacknowledged write, which may still take effect at any later time.
    private func write(_ member: Int, _ port: UInt16, _ writer: Int) {
        let client = HTTPClient(port: port, timeoutSeconds: Self.timeoutSeconds)
        var generator = SeededGenerator(seed: UInt64(writer))
        var number = 0
        var failures = 0
        while !isStopping.withLock({ $0 }) {
            number += 1
            let key = "/load/s\(writer).\(failures)/k\(generator.below(20))"
            let value = "s\(writer).n\(number)." + String(repeating: "x", count: generator.below(200))
            let start = monotonicSeconds
            ledger.recordPut(key, value)
            // Connection failures are expected. The value stays unacknowledged in the ledger.
            let response = try? client.put(key, value)
            if let response { ledger.recordPutResponse(key, value, response) }
            if response?.isSuccess == true {
                recordAcknowledgement(member, start)
                usleep(Self.pauseMicroseconds)
            } else {
                failures += 1
                usleep(100_000)
            }
        }
    }
}
