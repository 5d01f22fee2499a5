import Replication

/// Acts on doubts about this member's state. After any sign of corruption it checks its files, and feeds no backup or
/// archive meanwhile. While `StateComparison` finds that its state differs from that of the others, it serves no data
/// either.
package final class Quarantine: ReplicaComponent {
    let context: ReplicaContext
    private let clients: ClientRequests
    /// Whether another suspicion has arisen since the running check began.
    private var mustCheckAgain = false

    init(_ context: ReplicaContext, _ clients: ClientRequests) {
        self.context = context
        self.clients = clients
        updateArchiving()
    }

    package var isActive: Bool { disk.isQuarantined }
    /// The members known to be quarantined, including this one.
    package var members: [UInt64] {
        raft.machine.hasQuarantine ? raft.machine.comparison.quarantined(in: raft.configuration).map(\.value) : []
    }

    /// Starts a round of the comparison.
    func requestDigests() {
        guard !disk.isStopping, !raft.isSingleVoter || !raft.configuration.learners.isEmpty || disk.isQuarantined else {
            return
        }
        stateQueue.computeDigests()
    }

    func handle(_ finding: StateFinding) {
        logEvent(.comparison(finding, marker: files.divergenceMarker))
        switch finding {
        case .diverged:
            begin()
            files.recordDivergence()
        case .disputed, .outvoted: begin()
        case .resolved:
            disk.isQuarantined = false
            clients.leases.extendAll()
        case .peerStatus: break
        }
        updateArchiving()
    }

    package func suspect(because reason: String) {
        work.performOrDefer { [self] in
            mustCheckAgain = disk.isSuspect
            guard !disk.isSuspect, !disk.isStopping else { return }
            logEvent(.stateSuspected(reason))
            disk.isSuspect = true
            clients.copies.failBackups(StateCopies.suspectFailure)
            updateArchiving()
            check()
        }
    }

    private func check() {
        mustCheckAgain = false
        files.checkState { [weak self] in
            guard let self, !disk.isStopping else { return }
            guard !mustCheckAgain else { return check() }
            logEvent(.stateSound)
            disk.isSuspect = false
            updateArchiving()
            work.perform { self.raft.step(.stateSound) }
        }
    }

    private func updateArchiving() { files.suspendArchiving(disk.isSuspect || disk.isQuarantined) }

    private func begin() {
        disk.isQuarantined = true
        // These writes may still be committed, and a timeout is the error that expresses this.
        raft.step(.abandoned(clients.proposals.failAll(.timedOut)))
        clients.reads.failAll(.corrupt)
        clients.leases.failAll(.corrupt)
        clients.copies.failBackups(.corrupt)
        clients.v2Watches.endAll()
        clients.v3Watches.endAll(.corrupt)
    }
}
