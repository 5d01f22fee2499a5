import Codec
import NIOCore
import Raft
import ReplicaCore
import Storage

/// Executes the effects that `ReplicaMachine` returns.
extension ReplicaService {
    func executeEffects(_ effects: ReplicaEffects) {
        for request in effects.rejected {
            metrics.counters.proposalsFailed += 1
            deferCallback(proposals.fail(request, .noLeader))
        }
        for request in effects.persist { persist(request) }
        dispatchCommitted()
        send(effects.send)
        for message in effects.fetch { fetcher?.fetch(message) }
        for read in effects.readsReleased { releaseRead(read.number) }
        for number in effects.readsFailed {
            deferCallback(v2Reads.fail(number, .overloaded) ?? v3Reads.fail(number, .overloaded))
        }
        if effects.makeStateDurable { threads?.flushWorker.submit(.makeDurable(upTo: machine.core.committed)) }
        if let target = effects.compactLog {
            logEvent(.logCompacted(upTo: target))
            threads?.log.requestCompaction(upTo: target)
        }
        for member in effects.sendSnapshot { sendSnapshot(to: member) }
        if let position = effects.installSnapshot { install(position) }
        if let position = effects.dropSnapshot, let snapshot = snapshots.dropOffer(position) { removeTransfer(snapshot.path) }
        for event in effects.logEvents { handleCoreEvent(event) }
        for finding in effects.findings { handle(finding) }
        if let rejected = effects.rejectedAppend { links?.logEvent(.rejectedEntry(rejected.from, rejected.index)) }
        updateLeader()
    }

    private func persist(_ request: PersistRequest) {
        let appended = membership.recordAppended(request.entries, isLeading: isLeading)
        if appended.isChanged { updatePeers() }
        if isLeading { recordLeaseChanges(in: request.entries) }
        let dispatched = pipeline.beginPersist(
            request, then: ApplyPipeline.AfterPersist(messages: request.sendAfter, completedRequests: appended.completed))
        threads?.log.submit(.persist(request, dispatched: dispatched))
    }

    /// Dispatches committed and locally durable entries to the apply thread.
    private func dispatchCommitted() {
        guard let threads else { return }
        let committed = machine.core.committed
        guard let end = pipeline.dispatchTarget(committed: committed, isBacklogged: threads.applyWorker.isBacklogged) else {
            return
        }
        if let entries = machine.entries(after: pipeline.dispatched, upTo: end) {
            pipeline.dispatch(entries)
            threads.log.recordCommitIndex(committed: committed)
            threads.applyWorker.submit(.entries(entries, []))
        } else if let chunk = pipeline.dispatchChunk(upTo: end) {
            threads.log.recordCommitIndex(committed: committed)
            threads.log.submit(.dispatchFromFile(after: chunk.after, upTo: chunk.upTo))
        }
    }

    /// Resumes a read whose read index has been applied.
    private func releaseRead(_ number: UInt64) {
        if v2Reads.isBarrier(number) { return handleCaughtUp() }
        switch v2Reads.release(number, keysIndex: appliedState.keysIndex) {
        case .notPending: releaseV3Read(number)
        case .dispatch(let request): submit(request)
        case .completed(let callback):
            metrics.countGetHit()
            deferCallback(callback)
        }
    }

    private func handleCoreEvent(_ event: CoreLogEvent) {
        if case .becameLeader(let term) = event {
            metrics.counters.leaderChanges += 1
            if isSingleVoter { logEvent(.electionStarted(identity.member, term: term)) }
            logEvent(.becameLeader(identity.member, term: term))
        } else if !isSingleVoter {
            logEvent(.core(identity.member, event))
        }
    }

    private func updateLeader() {
        guard machine.core.leader != leader.current else { return }
        _ = leader.update(machine.core.leader, wall: clock.now, monotonic: WallClock.monotonic)
        guard leader.current == identity.member else { return lessor.stopLeading() }
        appliedState.endExpiry()
        links?.broadcastTime()
    }
}
