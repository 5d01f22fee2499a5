import Synchronization

/// The revisions that are being read. Their rows stay in the file despite a compaction.
package final class RevisionPins: Sendable {
    /// Holds a revision for as long as it exists.
    package final class Pin: Sendable {
        private let pins: RevisionPins
        private let revision: Int64

        package init(_ revision: Int64, in pins: RevisionPins) {
            self.pins = pins
            self.revision = revision
            pins.hold(revision)
        }

        deinit { pins.release(revision) }
    }

    private struct State {
        /// The number of holders of each revision.
        var held: [Int64: Int] = [:]
        /// Rows that only revisions below this one need may have been deleted.
        var removedBefore: Int64 = 0
    }

    private let state = Mutex(State())

    package init() {}

    /// Keeps the rows of `revision`, if they still exist, until `release`.
    package func hold(_ revision: Int64) { state.withLock { $0.held[revision, default: 0] += 1 } }

    package func release(_ revision: Int64) {
        state.withLock { state in state.held[revision] = state.held[revision].flatMap { $0 > 1 ? $0 - 1 : nil } }
    }

    /// Returns the revision up to which the rows of a compaction at `revision` may be deleted now. Earlier revisions
    /// are unavailable from then on.
    func claimRemovable(of revision: Int64) -> Int64 {
        state.withLock { state in
            let removable = min(revision, max(state.held.keys.min() ?? revision, state.removedBefore))
            state.removedBefore = max(state.removedBefore, removable)
            return removable
        }
    }

    /// Makes the earlier revisions unavailable, even if they are held: for an installed snapshot, and for an erasure.
    func recordRemoval(before revision: Int64) { state.withLock { $0.removedBefore = max($0.removedBefore, revision) } }

    /// If this returns true, every read transaction that has already begun has all rows of the revision.
    package func isAvailable(_ revision: Int64) -> Bool { state.withLock { revision >= $0.removedBefore } }
}
