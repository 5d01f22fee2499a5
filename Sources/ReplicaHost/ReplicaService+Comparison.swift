import Raft
import Replica
import Storage
import Wire

/// Connects `StateComparison` to the apply thread, the data directory and the clients.
extension ReplicaService {
    package var isQuarantined: Bool { room.isQuarantined }

    package var quarantinedMembers: [UInt64] { machine.comparison.quarantined(in: machine.core.configuration).map(\.value) }

    /// With `--experimental-initial-corrupt-check`, clients wait for the first result. Peers that are too old never report, so
    /// the wait is bounded.
    var awaitsInitialComparison: Bool {
        guard configuration.checksStateAtStart, !isLoneVoter, !room.isQuarantined else { return false }
        return !machine.comparison.wasConfirmed && WallClock.steady - leader.sinceSteady < Self.initialWaitNanoseconds
    }

    private static let initialWaitNanoseconds: Int64 = 5_000_000_000

    func requestDigests() {
        guard !room.isStopping, !isLoneVoter || !machine.core.configuration.learners.isEmpty || room.isQuarantined else { return }
        threads?.applier.submit(.digests)
    }

    func handle(_ finding: StateFinding) {
        notice(.comparison(finding, marker: DivergenceMarker.path(in: directory)))
        switch finding {
        case .diverged:
            quarantine()
            do { try DivergenceMarker.create(in: directory) } catch { notice(.divergenceNotRecorded(error.description)) }
        case .disputed: quarantine()
        case .resolved:
            room.isQuarantined = false
            leaseBook.extendAll(from: WallClock.steady)
        case .peerStatus: break
        }
    }

    private func quarantine() {
        room.isQuarantined = true
        let waiting = proposals.takeAll()
        // These writes may still be committed, and a time-out is the error that says so.
        for proposal in waiting { deliver(ProposalDesk.failure(of: proposal, .timedOut)) }
        step(.abandoned(waiting.map(\.request)))
        deliver(reads.failAll(.corrupt))
        deliver(revisionReads.failAll(.corrupt))
        deliver(leaseQuestions.failAll(.corrupt))
        deliver(copies.failBackups(.corrupt))
        watches.endAll(into: &turns.deliveries)
        endWatches(.corrupt)
    }
}
