import Algorithms
import Codec
import Raft

/// The digests that one member has reported recently, in ascending order of their indexes.
struct DigestHistory: Sendable {
    private(set) var digests: [StateDigest] = []

    /// Under load a report adds about five digests, so this covers some seconds of lag. A member that lags further is
    /// still compared, at the coarser indexes that every report repeats.
    private static let maxCount = 2 * StateReport.maxDigests

    func digest(at index: Index) -> StateDigest? {
        let offset = firstOffset(notBelow: index)
        return offset < digests.count && digests[offset].position.index == index ? digests[offset] : nil
    }

    mutating func merge(_ report: [StateDigest]) {
        // If a member contradicts an earlier report, its data has been replaced and the earlier reports no longer
        // apply.
        if report.contains(where: { new in digest(at: new.position.index).map { $0 != new } ?? false }) { digests = [] }
        for new in report where digest(at: new.position.index) == nil {
            digests.insert(new, at: firstOffset(notBelow: new.position.index))
        }
        var excess = digests.count - Self.maxCount
        guard excess > 0 else { return }
        digests = digests.filter { old in
            guard excess > 0, !report.contains(where: { $0.position.index == old.position.index }) else { return true }
            excess -= 1
            return false
        }
    }

    private func firstOffset(notBelow index: Index) -> Int { digests.partitioningIndex { $0.position.index >= index } }
}
