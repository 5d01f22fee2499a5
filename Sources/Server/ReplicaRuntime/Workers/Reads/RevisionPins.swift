import NIOConcurrencyHelpers

/// Pins the revisions that are being read in chunks. Compacted rows stay in the file until the reads that started earlier have
/// finished or timed out.
final class RevisionPins: Sendable {
    private struct Pin {
        var since: Int64
        var last: Int64
    }

    private struct State {
        /// By revision; times are monotonic nanoseconds.
        var pins: [Int64: Pin] = [:]
        /// Compacted revisions whose pins have reached their lifetime, until their rows are removable. They get no new pin.
        var expired: Set<Int64> = []
        /// The revisions of the ranges in the read pool.
        var held: [Int64] = []
        /// Rows that only revisions below this one need may have been deleted.
        var removedBefore: Int64 = 0
        /// Expired pins are purged when there are more pins than this.
        var purgeThreshold = 64
    }

    private let state = NIOLockedValueBox(State())

    /// The time that a client may take between two chunks.
    private static let idleTimeoutNanoseconds: Int64 = 3_000_000_000
    private static let maxLifetimeNanoseconds: Int64 = 30_000_000_000

    /// Pins `revision` after a chunk other than the last one has been read.
    func pin(_ revision: Int64, isFirst: Bool, at now: Int64) {
        state.withLockedValue { state in
            if state.expired.contains(revision) { return }
            if state.pins.count > state.purgeThreshold {
                state.pins = state.pins.filter { Self.isActive($0.value, at: now) }
                state.purgeThreshold = max(64, 2 * state.pins.count)
            }
            let since = isFirst ? now : state.pins[revision]?.since ?? now
            state.pins[revision] = Pin(since: since, last: now)
        }
    }

    /// Keeps the rows of `revision`, if they still exist, until `release`.
    func hold(_ revision: Int64) { state.withLockedValue { $0.held.append(revision) } }

    func release(_ revision: Int64) {
        state.withLockedValue { state in
            if let position = state.held.firstIndex(of: revision) { state.held.remove(at: position) }
        }
    }

    /// Returns the revision up to which the rows of a compaction at `revision` may be deleted now. Earlier revisions are
    /// unavailable from then on.
    func claimRemovable(of revision: Int64, at now: Int64) -> Int64 {
        state.withLockedValue { state in
            for (pinned, pin) in state.pins where pinned < revision && now - pin.since >= Self.maxLifetimeNanoseconds {
                state.expired.insert(pinned)
            }
            state.pins = state.pins.filter { Self.isActive($0.value, at: now) }
            let removable = min(revision, state.pins.keys.min() ?? revision, state.held.min() ?? revision)
            state.removedBefore = max(state.removedBefore, removable)
            state.expired = state.expired.filter { $0 >= removable }
            return removable
        }
    }

    /// Whether the chunks of `revision` have had their time, and must no longer hold it.
    func hasExpired(_ revision: Int64) -> Bool { state.withLockedValue { $0.expired.contains(revision) } }

    /// Records the compaction revision of an installed snapshot.
    func recordRemoval(before revision: Int64) { state.withLockedValue { $0.removedBefore = max($0.removedBefore, revision) } }

    /// If this returns true, every read transaction that has already begun has all rows of the revision.
    func isAvailable(_ revision: Int64) -> Bool { state.withLockedValue { revision >= $0.removedBefore } }

    private static func isActive(_ pin: Pin, at now: Int64) -> Bool {
        now - pin.last < idleTimeoutNanoseconds && now - pin.since < maxLifetimeNanoseconds
    }
}
