import Codec
import NIOCore
import Raft
import ReplicaCore
import Storage
import V2Store

/// The `V2Backend` conformance: v2 writes, reads and watches, backups and statistics.
extension ReplicaService {
    // MARK: Writes

    @discardableResult
    package func propose(_ command: Command, client: [UInt8], completion: @escaping (ProposalResult) -> Void) -> RequestToken {
        loop.assertInEventLoop()
        let size = command.value.count + command.path.bytes.count
        if let reason = diskState.writeRejection(isServedByOthers: isServedByOthers)
            ?? (hasCapacity(for: size) ? nil : .overloaded)
        {
            if reason != .stopped { metrics.counters.proposalsFailed += 1 }
            completion(.unavailable(reason))
            return .completed
        }
        if command.addsData, alarms.contains(where: { $0.kind == .noSpace }) || !mayGrow(by: size) {
            completion(.unavailable(.quotaExceeded))
            return .completed
        }
        let request = proposals.newRequest()
        let payload = CommandCodec.encode(command, time: clock.now, client: client, request: request)
        proposals.add(payload, start: WallClock.monotonic, timeout: configuration.requestTimeoutNanoseconds, .v2(completion))
        performUpdate { addToBatch(payload) }
        return .proposal(request)
    }

    /// Whether a proposal can be admitted. Withdrawn and timed-out proposals count too, until the log thread has written them.
    func hasCapacity(for size: Int) -> Bool {
        proposals.hasCapacity(for: size) && pipeline.bytesUnwritten <= configuration.maxPendingProposalBytes
    }

    /// Adds a payload to the current group-commit batch, and proposes or schedules the batch.
    func addToBatch(_ payload: EntryPayload) {
        switch proposals.addToBatch(payload, isSingleVoter: isSingleVoter, isLogIdle: pipeline.isLogIdle) {
        case .now: proposeBatch()
        case .alreadyScheduled: break
        case .endOfTick:
            loop.execute {
                self.proposals.handleEndOfTick()
                self.performUpdate { self.proposeOrDelay() }
            }
        }
    }

    func proposeOrDelay() {
        let now = WallClock.monotonic
        guard let deadline = proposals.delayDeadline(isSingleVoter: isSingleVoter, at: now) else { return proposeBatch() }
        if let groupCommitTimer {
            if groupCommitTimer.at <= deadline { return }
            groupCommitTimer.task.cancel()
        }
        let task = loop.scheduleTask(in: .nanoseconds(deadline - now)) {
            self.groupCommitTimer = nil
            if self.proposals.isDelaying { self.performUpdate { self.proposeOrDelay() } }
        }
        groupCommitTimer = (deadline, task)
    }

    private func proposeBatch() {
        let payloads = proposals.takeBatch(at: WallClock.monotonic)
        if !payloads.isEmpty { step(.proposed(payloads)) }
    }

    package func withdraw(_ token: RequestToken) {
        loop.assertInEventLoop()
        switch token {
        case .completed: break
        case .proposal(let request):
            if case .proposed = proposals.withdraw(request) { performUpdate { step(.abandoned([request])) } }
        case .read(let number):
            if v2Reads.withdraw(number) || v3Reads.withdraw(number) { return performUpdate { step(.readsAbandoned([number])) } }
            threads?.applyWorker.v3ScanWorker.cancel(number)
        case .backup(let number): backupScheduler.withdraw(number)
        }
    }

    // MARK: Reads

    package func cached(_ path: TreePath, recursive: Bool) -> CachedRead? {
        guard !diskState.isQuarantined, let cachedResult = v2Reads.cached(path, recursive: recursive) else { return nil }
        metrics.countGetHit()
        return cachedResult
    }

    @discardableResult
    package func read(
        _ path: TreePath, recursive: Bool, quorum: Bool, encoder: (any ListingEncoding)?,
        completion: @escaping (ReadResult) -> Void
    ) -> RequestToken {
        loop.assertInEventLoop()
        if let reason = diskState.readRejection { return reject(completion, reason) }
        if quorum {
            // A single voter that has just become the leader may hold entries that are committed, and were even acknowledged by
            // the previous leader, but are not yet known to be. Until its opening entry is applied it uses ReadIndex, which waits
            // for that entry.
            guard isSingleVoter, isEstablishedLeader else {
                return readWithReadIndex(path, recursive: recursive, encoder: encoder, completion: completion)
            }
            // A single voter is its own quorum. The read must see everything committed so far. If the loop has seen all of it,
            // the cache is current; otherwise those entries are ahead of this read in the apply thread's queue.
            let applied = appliedState.applied.index
            if machine.core.committed == applied, machine.core.last.index == applied,
                let cachedResult = v2Reads.cachedFile(path, recursive: recursive)
            {
                metrics.countGetHit()
                completion(ReadResult(.found(cachedResult), index: appliedState.keysIndex))
                return .completed
            }
        }
        guard let request = v2Reads.dispatch(path, recursive: recursive, encoder: encoder, completion) else {
            return reject(completion, .overloaded)
        }
        submit(request)
        return .read(request.number)
    }

    /// Asks the leader for the index that this member must have applied before the read.
    private func readWithReadIndex(
        _ path: TreePath, recursive: Bool, encoder: (any ListingEncoding)?, completion: @escaping (ReadResult) -> Void
    ) -> RequestToken {
        let number = v2Reads.awaitReadIndex(
            path, recursive: recursive, encoder: encoder, start: WallClock.monotonic,
            timeout: configuration.requestTimeoutNanoseconds, completion)
        guard let number else { return reject(completion, .overloaded) }
        performUpdate { step(.readRequested(number)) }
        return .read(number)
    }

    private func reject(_ completion: (ReadResult) -> Void, _ reason: Unavailable) -> RequestToken {
        completion(ReadResult(.unavailable(reason), index: 0))
        return .completed
    }

    func submit(_ request: V2Reads.Request) {
        threads?.applyWorker.submit(
            .read(
                V2ScanWorker.Listing(
                    number: request.number, path: request.path, isRecursive: request.isRecursive, encoder: request.encoder,
                    cancellation: request.cancellation, deadline: WallClock.monotonic + configuration.requestTimeoutNanoseconds)))
    }

    package func cacheListing(_ body: ByteBuffer, path: TreePath, recursive: Bool) {
        v2Reads.cacheListing(body, path: path, recursive: recursive)
    }

    // MARK: Watches

    package func watch(_ path: TreePath, recursive: Bool, isStream: Bool, since: UInt64, sink: any WatchSink) -> WatchToken {
        loop.assertInEventLoop()
        let token = v2Watches.newToken()
        metrics.counters.watchRequests += 1
        if diskState.isStopping {
            sink.ended()
        } else if diskState.isQuarantined {
            sink.unavailable(.corrupt)
        } else if v2Watches.isFull {
            sink.unavailable(.overloaded)
        } else {
            let watcher = V2Watcher(token, path: path, recursive: recursive, isStream: isStream, since: since, sink: sink)
            v2Watches.add(watcher)
            submit(watcher)
        }
        return token
    }

    package func cancel(_ token: WatchToken) { unwatch(v2Watches.cancel(token)) }

    func submit(_ watcher: V2Watcher) {
        threads?.applyWorker.submit(.watch(watcher.historyScan))
    }

    func unwatch(_ path: TreePath?) { if let path { threads?.applyWorker.submit(.unwatch(path)) } }

    // MARK: Backups

    @discardableResult
    package func backup(completion: @escaping (Result<BackupCopy, Unavailable>) -> Void) -> RequestToken {
        // The flush that a backup needs would never complete.
        if let reason: Unavailable = diskState.readRejection ?? (diskState.isStateDatabaseFull ? diskState.stallReason : nil) {
            completion(.failure(reason))
            return .completed
        }
        guard let number = backupScheduler.requestBackup(completion) else {
            completion(.failure(.overloaded))
            return .completed
        }
        performUpdate { startNextCopy() }
        return .backup(number)
    }

    // MARK: Status and statistics

    package var status: ReplicaStatus {
        var status = ReplicaStatus()
        status.memberID = identity.member.value
        status.clusterID = identity.cluster.value
        status.name = configuration.name
        status.leader = machine.core.leader.value
        status.leaderSince = leader.since
        status.startTime = startTime
        status.term = machine.core.term.value
        status.commitIndex = machine.core.committed.value
        status.appliedIndex = appliedState.applied.index.value
        status.clusterVersion = membership.clusterVersion
        status.keysIndex = appliedState.keysIndex
        status.isLeader = isLeading
        status.writeStall = diskState.stallReason
        status.now = clock.now
        status.electionTimeoutMilliseconds = configuration.electionMilliseconds
        return status
    }

    package var origin: ResponseOrigin {
        ResponseOrigin(
            clusterID: identity.cluster.value, memberID: identity.member.value, term: machine.core.term.value,
            commitIndex: machine.core.committed.value)
    }

    package var members: [MemberRecord] { membership.records(raftConfiguration: machine.core.configuration) }

    package var storeStatistics: StoreStatistics {
        var result = metrics.store
        result.watchers = UInt64(v2Watches.count)
        return result
    }

    package var counters: ReplicaCounters {
        var result = metrics.counters
        result.proposalsPending = UInt64(proposals.count)
        result.stateBytes = storeBytes.total
        result.pinnedWALBytes = (threads?.log.readerGuard.pinnedBytes ?? 0, threads?.flushWorker.readerGuard.pinnedBytes ?? 0)
        let watches = v3Watches.counts
        (result.mvcc.watchStreams, result.mvcc.watches, result.mvcc.unsyncedWatches) = (
            watches.streams, watches.watches, watches.unsynced
        )
        return result
    }

    package var peers: [PeerRecord] {
        (links?.statistics ?? []).map { peer in
            var record = PeerRecord(id: peer.member.value)
            record.isConnected = peer.connectedFor != nil
            record.disconnects = peer.connectsTotal - (peer.connectedFor == nil ? 0 : 1)
            record.bytesSent = peer.bytesSent
            record.bytesReceived = peer.bytesReceived
            record.sendFailures = peer.messagesDropped
            record.roundTrips = peer.roundTrips.histogram
            record.snapshots = metrics.snapshots[peer.member] ?? PeerRecord.Snapshots()
            return record
        }
    }

    package var followers: [FollowerRecord]? {
        guard isLeading else { return nil }
        return (links?.statistics ?? []).filter { machine.core.configuration.contains($0.member) }.map { peer in
            var record = FollowerRecord(id: peer.member.value)
            record.successes = peer.appendsSent
            record.failures = peer.messagesDropped
            record.current = peer.roundTrips.lastSeconds * 1000
            record.average = peer.roundTrips.averageSeconds * 1000
            record.deviation = peer.roundTrips.standardDeviationSeconds * 1000
            record.minimum = peer.roundTrips.minimumSeconds * 1000
            record.maximum = peer.roundTrips.maximumSeconds * 1000
            return record
        }
    }

    package var appendCounts: (received: UInt64, sent: UInt64) {
        let peers = links?.statistics ?? []
        return (peers.reduce(0) { $0 + $1.appendsReceived }, peers.reduce(0) { $0 + $1.appendsSent })
    }
}
