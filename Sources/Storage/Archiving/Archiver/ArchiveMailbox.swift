import Codec
import Raft
import Synchronization

/// Carries reports and questions between the event loop and the archiver's thread. Only the latest report of each member
/// is kept.
package final class ArchiveMailbox: Sendable {
    typealias Incoming = [(member: MemberID, report: StateReport)]
    /// Later requests have higher numbers, and an answer holds for all earlier ones.
    package typealias CatchUpRequest = Int

    private let reports = Mutex<(incoming: Incoming, outgoing: [ArchiveReport])>(([], []))
    private let firstApplied = Mutex<UInt64?>(nil)
    private let catchUps = Mutex<(requested: CatchUpRequest, answered: CatchUpRequest, index: UInt64)>((0, 0, 0))

    /// The index with which this process had applied all that the member missed; nil until then.
    var caughtUpIndex: UInt64? { firstApplied.withLock { $0 } }

    /// Only the first call counts. Nothing is archived or pruned before it.
    package func recordCaughtUp(at index: UInt64) { firstApplied.withLock { $0 = $0 ?? index } }

    /// Asks the member to apply everything that its cluster has committed by now. Without a quorum, no answer comes.
    func requestCatchUp() -> CatchUpRequest {
        catchUps.withLock {
            $0.requested += 1
            return $0.requested
        }
    }

    /// Nil unless a request waits for its answer.
    package var catchUpRequest: CatchUpRequest? {
        catchUps.withLock { $0.requested > $0.answered ? $0.requested : nil }
    }

    package func answer(_ request: CatchUpRequest, caughtUpAt index: UInt64) {
        catchUps.withLock { $0 = ($0.requested, request, index) }
    }

    /// The applied index at the answer; nil until then.
    func caughtUpIndex(for request: CatchUpRequest) -> UInt64? {
        catchUps.withLock { $0.answered >= request ? $0.index : nil }
    }

    package var outgoing: [ArchiveReport] { reports.withLock { $0.outgoing } }

    package func receive(_ report: StateReport, from member: MemberID) {
        reports.withLock { $0.incoming = $0.incoming.filter { $0.member != member } + [(member, report)] }
    }

    func publish(_ outgoing: [ArchiveReport]) { reports.withLock { $0.outgoing = outgoing } }

    func takeIncoming() -> Incoming {
        reports.withLock { exchange(&$0.incoming, with: []) }
    }
}
