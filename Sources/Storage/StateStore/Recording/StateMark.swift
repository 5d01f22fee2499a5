import History
import Raft
import V2Store

/// A fingerprint of the state after one log entry. It links segments and base snapshots, and replay must reproduce it.
package struct StateMark: Equatable, Sendable {
    package var position: HistoryPosition
    package var term: Term
    package var hash: StateHash

    package init(position: HistoryPosition, term: Term, hash: StateHash) {
        (self.position, self.term, self.hash) = (position, term, hash)
    }

    /// - Precondition: `state.hash` is exact (`StateMachine.isHashStale` is false).
    package init(_ state: StateMetadata) {
        let position = HistoryPosition(
            index: state.applied.index.value, time: state.time, revision: state.revisions.current, keysIndex: state.keysIndex)
        self.init(position: position, term: state.applied.term, hash: state.hash)
    }

    /// The state of a new cluster.
    package static let origin = StateMark(StateMetadata())

    package var index: UInt64 { position.index }
}
