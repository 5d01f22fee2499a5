import Codec
import HistoryStore

/// The endpoints that have shown another cluster than the recorded one, since one last matched.
///
/// One response must not end a timeline: it may come from a wiped member, or from a load balancer with a wrong backend.
struct Mismatches {
    private static let minResponses = 3
    private static let unreachableWait = 60 * HistorySettings.second

    private var counts: [String: Int] = [:]
    private var firstAt: MonotonicTime?

    func contains(_ endpoint: String) -> Bool { counts[endpoint] != nil }

    /// Returns whether the recorded cluster counts as gone. The caller tries the endpoints in turn.
    mutating func add(_ endpoint: String, of all: [String], at now: MonotonicTime) -> Bool {
        let start = firstAt ?? now
        let hasTriedAll = contains(endpoint)
        firstAt = start
        counts[endpoint, default: 0] += 1
        guard counts.values.reduce(0, +) >= Self.minResponses else { return false }
        return all.allSatisfy(contains) || hasTriedAll && now - start >= Self.unreachableWait
    }
}
