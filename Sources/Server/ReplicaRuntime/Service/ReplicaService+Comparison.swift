import Codec
import Raft
import ReplicaCore
import Storage

/// Connects `StateComparison` to the apply thread, the data directory and the clients.
extension ReplicaService {
    package var isQuarantined: Bool { diskState.isQuarantined }

    package var quarantinedMembers: [UInt64] { machine.comparison.quarantined(in: machine.core.configuration).map(\.value) }

    /// With `--experimental-initial-corrupt-check`, clients wait for the first result. Peers that are too old never report, so
    /// the wait is bounded.
    var awaitsInitialComparison: Bool {
        guard configuration.checksStateAtStart, !isSingleVoter, !diskState.isQuarantined else { return false }
        return !machine.comparison.wasConfirmed && WallClock.monotonic - leader.sinceMonotonic < Self.initialWaitNanoseconds
    }

    private static let initialWaitNanoseconds: Int64 = 5_000_000_000

    func requestDigests() {
        guard !diskState.isStopping, !isSingleVoter || !machine.core.configuration.learners.isEmpty || diskState.isQuarantined
        else { return }
        threads?.applyWorker.submit(.digests)
    }

    func handle(_ finding: StateFinding) {
        logEvent(.comparison(finding, marker: DivergenceMarker.path(in: directory)))
        switch finding {
        case .diverged:
            quarantine()
            do { try DivergenceMarker.create(in: directory) } catch { logEvent(.divergenceNotRecorded(error.description)) }
        case .disputed: quarantine()
        case .resolved:
            diskState.isQuarantined = false
            lessor.extendAll(from: WallClock.monotonic)
        case .peerStatus: break
        }
    }

    private func quarantine() {
        diskState.isQuarantined = true
        let pending = proposals.takeAll()
        // These writes may still be committed, and a timeout is the error that expresses this.
        for proposal in pending { deferCallback(ProposalTracker.failure(of: proposal, .timedOut)) }
        step(.abandoned(pending.map(\.request)))
        deferCallbacks(v2Reads.failAll(.corrupt))
        deferCallbacks(v3Reads.failAll(.corrupt))
        deferCallbacks(leaseForwarder.failAll(.corrupt))
        deferCallbacks(backupScheduler.failBackups(.corrupt))
        v2Watches.endAll(into: &deferred.callbacks)
        endWatches(.corrupt)
    }
}
