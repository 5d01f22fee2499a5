import Codec
import NIOCore
import Raft
import ReplicaCore
import Storage
import V2Store

/// Handles the messages of the worker threads.
extension ReplicaService {
    func receive(_ messages: [LoopMessage]) {
        loop.assertInEventLoop()
        // Each read completes before the next change is processed, so that a listing cached by `cacheListing` is never older than
        // the cache.
        for message in messages { performUpdateWithoutFlush { receive(message) } }
        performUpdate { v2Watches.flush(into: &deferred.callbacks) }
        let evicted = v2Reads.takeEvicted()
        if let flushWorker = threads?.flushWorker { for old in evicted { flushWorker.free(old) } }
    }

    private func receive(_ message: LoopMessage) {
        switch message {
        case .persisted(let ticket, let requests, let bytes):
            for afterPersist in pipeline.completePersists(requests) {
                send(afterPersist.messages)
                for request in afterPersist.completedRequests { deferCallback(proposals.complete(request, .nothing)) }
            }
            step(.persisted(ticket))
            metrics.counters.logBytesWritten &+= UInt64(max(0, bytes))
            if bytes > 0 { step(.logGrew(bytes: bytes)) }
        case .applied(let batch): handleAppliedBatch(batch)
        case .read(let number, let result):
            metrics.count(result)
            deferCallback(v2Reads.complete(number, result, keysIndex: appliedState.keysIndex))
        case .v3Read(let number, let result): deferCallback(v3Reads.complete(number, result))
        case .changes(let query, let events, let next):
            v3Watches.handleHistory(query, events, next: next, at: WallClock.monotonic, into: &deferred.callbacks)
        case .leaseKeys(let lease, let keys): handleLeaseKeys(lease, keys)
        case .watch(let token, let path, let lookup, let index):
            if !v2Watches.handleLookup(token, lookup, at: index, into: &deferred.callbacks) { unwatch(path) }
        case .expirySlice(let time): expire(upTo: time)
        case .watchRefused(let token, let path):
            if !v2Watches.handleRejectedLookup(token, into: &deferred.callbacks) { unwatch(path) }
        case .stateDurable(let index, let isAtRest): step(.stateDurable(index, isIdle: isAtRest))
        case .logCompacted(let position): step(.logCompacted(position))
        case .spaceBudget(let budget): step(.logBytesAllowed(budget.logBytes))
        case .writeStalled(let file, let stall): handleWriteStall(of: file, reason: stall)
        case .commitDuration(let nanoseconds, isLog: true): metrics.counters.logCommits.record(nanoseconds: nanoseconds)
        case .commitDuration(let nanoseconds, isLog: false): metrics.counters.stateCommits.record(nanoseconds: nanoseconds)
        case .installed(let snapshot): handleInstalledSnapshot(snapshot)
        case .flushed: handleStateFlushed()
        case .digests(let digests): if !diskState.isStopping { step(.digests(digests)) }
        }
    }

    private func handleAppliedBatch(_ batch: AppliedBatch) {
        metrics.recordApply(batch.results.count, nanoseconds: batch.nanoseconds)
        appliedState.update(batch)
        pipeline.recordProgress(applied: batch.upTo.index)
        clock.advance(to: batch.newestTime)
        if let members = batch.members { updateMembership(members) }
        if let authStore = batch.authStore { updateAuthStore(authStore) }
        let isOnlyEntry = batch.results.count == 1
        let (isWatched, insertsNew) = (v2Watches.count > 0, isLeading)
        var hasExpired = false
        // Iterate by index: a loop over the results themselves would copy each of them twice.
        let results = batch.results
        for index in results.indices {
            switch results[index].outcome {
            case .event(let event):
                v2Reads.apply(event, insertsNew: insertsNew)
                if isWatched { v2Watches.dispatch(event, isOnlyEvent: isOnlyEntry, into: &deferred.callbacks) }
            case .expired(let events):
                appliedState.endExpiry()
                hasExpired = true
                metrics.count(expired: events.count)
                for event in events {
                    v2Reads.apply(event, insertsNew: insertsNew)
                    v2Watches.dispatch(event, isOnlyEvent: isOnlyEntry && events.count == 1, into: &deferred.callbacks)
                }
            case .membership(let change): handleMembershipChange(change)
            case .rangeAccess(.success(let outcome)): recordLogin(outcome)
            case .nothing, .rejected, .membershipRejected, .access, .accessRejected, .rangeAccess, .revisions, .denied: break
            }
            if let operation = results[index].operation { metrics.count(operation, results[index].outcome) }
        }
        handleAppliedV3(batch)
        // After the events, so that watchers are notified before the writer gets its response.
        proposals.complete(results, into: &deferred.callbacks)
        proposals.recordCompletions(at: WallClock.monotonic)
        relayResults(of: batch)
        let requests = machine.wantsAppliedRequests ? results.map(\.request) : []
        step(.applied(batch.upTo, requests: requests, members: batch.members))
        if proposals.isDelaying { proposeOrDelay() }
        if !v2Reads.hasCaughtUp, isEstablishedLeader { handleCaughtUp() }
        publishIfReady()
        // Expire the next slice, if there is one.
        if hasExpired { expire() }
    }

    private func handleMembershipChange(_ change: MembershipChange) {
        switch change {
        case .add(let member): logEvent(.memberAdded(member.id, peerURLs: member.peerURLs, cluster: identity.cluster))
        case .clusterVersion(let version): updateClusterVersion(clusterVersion: version)
        case .remove(let member): logEvent(.memberRemoved(member, cluster: identity.cluster))
        case .update, .publish, .alarm: break
        }
    }

    private func updateClusterVersion(clusterVersion version: String) {
        logEvent(.clusterVersionSet(version, before: membership.clusterVersion))
        if let reason = membership.update(clusterVersion: version) { fail(.rejected(reason)) }
    }

    /// Continues from a snapshot that has replaced the log and the state. The events in between were never applied individually
    /// on this member.
    private func handleInstalledSnapshot(_ installed: InstalledSnapshot) {
        let before = appliedState.keysIndex
        appliedState.update(installed)
        pipeline.recordProgress(applied: installed.position.index)
        clock.advance(to: installed.newestTime)
        if installed.clusterVersion != membership.clusterVersion {
            updateClusterVersion(clusterVersion: installed.clusterVersion)
        }
        v2Reads.clearCache()
        metrics.counters.isInstalling = false
        logEvent(.snapshotInstalled(installed.position.index))
        step(.snapshotInstalled(installed.position, members: installed.members))
        updateMembership(installed.members)
        updateAuthStore(installed.authStore)
        for watcher in v2Watches.resync(since: before + 1, into: &deferred.callbacks) {
            unwatch(watcher.path)
            submit(watcher)
        }
        rangeCache.clear()
        lessor.replace(installed.leases, checkpoint: installed.leaseCheckpoint)
        for stream in v3Watches.resync(current: installed.revisions.current, compacted: installed.revisions.compacted) {
            requestHistory(stream)
        }
        publishIfReady()
    }

    private func handleWriteStall(of file: WrittenFile, reason stall: WriteStall?) {
        let isNew = diskState.update(file, stall, at: WallClock.monotonic)
        reportDiskState()
        let isFull = stall != nil
        pipeline.updateStateDisk(isFull: diskState.isStateDatabaseFull)
        if isFull, file == .state {
            // The flush that a backup needs would never complete.
            deferCallbacks(backupScheduler.failBackups(diskState.stallReason ?? .diskFull))
        }
        if stall == .diskFull { backupScheduler.cancelSnapshot() }
        if isFull, isNew {
            // These writes may still be applied when the stall ends, but their clients should not have to wait for that.
            let failed = proposals.takeAll()
            metrics.counters.proposalsFailed += UInt64(failed.count)
            for waiting in failed { deferCallback(ProposalTracker.failure(of: waiting, diskState.stallReason ?? .diskFull)) }
            step(.abandoned(failed.map(\.request)))
        }
        step(.disk(diskState.disk))
    }

    func reportDiskState() {
        switch diskState.changeToLog(at: WallClock.monotonic) {
        case .stalled(.diskFull): logEvent(.diskFull)
        // The log thread or the flush thread reports the process that holds the lock.
        case .stalled(.locked), nil: break
        case .stalled(.removed): logEvent(.filesRemoved(directory.member))
        case .recovered:
            logEvent(.diskWritable)
            links?.broadcastDiskSpaceAvailable()
        }
    }

    func ensureBallastFile() {
        guard diskState.shouldCheckBallast(at: WallClock.monotonic), !BallastFile.exists(in: directory) else { return }
        let path = directory.path
        WorkerThread(name: "reserve") { BallastFile.create(in: DataDirectory(path: path)) }.detach()
    }
}
