import Codec
import Replication

/// One member without its I/O. It creates the components and routes events between them; the state and the decisions
/// are theirs.
///
/// A write takes this path:
///
/// 1. `Writes` admits it, and `Proposals` adds it to a batch, which goes to the machine at the end of the event-loop
///    tick.
/// 2. The log thread commits the batch while the peers write it too, and reports back.
/// 3. `CommitPipeline` passes the entries to the apply thread once a quorum has synced them.
/// 4. In `handleApplied`, watchers get the events and then the client gets its response.
///
/// Confined to one event loop. `DeferredWork` explains how callbacks are kept from re-entering a state change.
package final class Replica: ReplicaComponent {
    let context: ReplicaContext
    let pipeline: CommitPipeline
    let expiry: KeyExpiry
    let clockSteps: ClockSteps
    let startup: Startup
    let health: HealthMonitor
    package let membership: Membership
    package let proposals: Proposals
    package let reads: Reads
    package let v2Watches: V2Watches
    package let v3Watches: V3Watches
    package let leases: Leases
    package let accounts: Accounts
    package let memberChanges: MemberChanges
    package let alarms: Alarms
    package let writes: Writes
    package let copies: StateCopies
    package let snapshots: Snapshots
    package let leadership: LeadershipTransfer
    package let maintenance: StoreMaintenance
    package let quarantine: Quarantine
    package let peers: PeerDispatcher
    package let statistics: Statistics
    private let archiverFeed: ArchiverFeed
    private var ticker: (any Cancellable)?
    private var ticks: UInt64 = 0

    package init(_ configuration: ReplicaConfiguration, _ stored: StoredReplica, host: ReplicaHost) {
        context = ReplicaContext(configuration, stored, host)
        membership = Membership(context, stored)
        pipeline = CommitPipeline(context)
        proposals = Proposals(context, pipeline)
        reads = Reads(context, stored.state)
        v2Watches = V2Watches(context)
        v3Watches = V3Watches(context, state: stored.state)
        leases = Leases(context, stored.state, membership, proposals, reads)
        expiry = KeyExpiry(context, proposals, earliest: stored.state.earliestExpiration)
        clockSteps = ClockSteps(context, proposals, ttlClockOffset: stored.state.ttlClockOffset)
        accounts = Accounts(context, stored.state.authStores, proposals)
        memberChanges = MemberChanges(context, membership, proposals, reads, accounts)
        alarms = Alarms(context, membership, memberChanges, reads)
        let forwarded = ForwardedWrites(context, proposals, accounts)
        writes = Writes(context, proposals, alarms, leases)
        copies = StateCopies(context, reads: reads)
        snapshots = Snapshots(context, copies, pipeline)
        leadership = LeadershipTransfer(context, membership)
        maintenance = StoreMaintenance(context)
        archiverFeed = ArchiverFeed(context, proposals, reads)
        startup = Startup(context, membership, proposals, reads)
        let clients = ClientRequests(
            proposals: proposals, reads: reads, leases: leases, copies: copies, v2Watches: v2Watches,
            v3Watches: v3Watches)
        health = HealthMonitor(context, pipeline, clients, startup, alarms)
        quarantine = Quarantine(context, clients)
        peers = PeerDispatcher(context, membership, forwarded, leases, snapshots, startup, health)
        statistics = Statistics(context, membership, clients)
        snapshots.quarantine = quarantine
        raft.replica = self
    }

    deinit { for queue in [v2Watches.queue, v3Watches.queue] { queue.discard() } }

    /// The timing of the request whose completion handler is running. Only the first call returns it.
    package func takeTiming() -> RequestTiming? { work.timing.take() }

    package var node: RaftNode { raft }

    package var stamp: StateStamp {
        StateStamp(
            applied: raft.applied.index, term: raft.term, leader: raft.leader, configuration: raft.configuration,
            bytesInUse: stateQueue.storeBytes.inUse, authVersion: accounts.version, diskVersion: disk.version,
            ticks: ticks)
    }

    /// Calls `observer` after each update, before its messages are sent to the peers.
    package func observeUpdates(_ observer: @escaping () -> Void) { work.onUpdate = observer }

    /// - Parameter onPublished: Called once, when clients may be served.
    package func start(onPublished: @escaping () -> Void) {
        membership.connect()
        scheduleTick()
        work.perform {
            raft.step(.stateBytes(files.stateBytes))
            raft.step(.started)
            startup.begin(onPublished: onPublished)
        }
    }

    /// Closes the peer connections and fails all pending requests. `LeadershipTransfer.handOver` should precede it.
    ///
    /// - Returns: False if the replica had already stopped.
    package func stop() -> Bool {
        guard !disk.isStopping else { return false }
        work.perform {
            disk.enter(.stopping)
            ticker?.cancel()
            raft.stop()
            network.close()
            proposals.failAll(.stopped)
            reads.failAll(.stopped)
            v2Watches.endAll()
            v3Watches.endAll(.stopped)
            leases.failAll(.stopped)
            // There are no more heartbeats to delay.
            work.runSlice(count: .max)
            copies.stop()
            leadership.stop()
        }
        return true
    }

    /// Withdraws a request whose client has disconnected.
    package func withdraw(_ token: RequestToken) {
        switch token {
        case .completed, .v3Read, .proxied: break
        case .proposal(let request): proposals.withdraw(request)
        case .read(let number): reads.withdraw(number)
        case .backup(let number): copies.withdraw(number)
        }
    }

    /// Schedules the periodic work that needs no precise timing.
    private func scheduleTick(after delay: Int64 = 250_000_000) {
        guard !disk.isStopping else { return }
        ticker = timers.schedule(after: delay) { [weak self] in
            guard let self else { return }
            var isBehind = false
            work.perform {
                self.tick(at: self.timers.monotonic)
                // More requests may have timed out than one tick fails. A few of a slice may have no callback.
                isBehind = self.work.callbacks.count >= WorkSlice.count / 2
            }
            if isBehind { scheduleTick(after: WorkSlice.pause) } else { scheduleTick() }
        }
    }

    private func tick(at now: MonotonicTime) {
        ticks += 1
        health.tick(at: now)
        raft.step(.stateBytes(files.stateBytes))
        clockSteps.stepIfDue()
        leases.failTimedOut(at: now)
        proposals.failTimedOut(at: now)
        reads.failTimedOut(at: now)
        snapshots.reportDueFailures(at: now)
        if raft.isCurrentWithoutDisk { startup.handleCaughtUp() }
        startup.republishIfDue(at: now)
        if startup.hasCaughtUp { archiverFeed.tick(at: now) }
        quarantine.requestDigests()
        startup.publishIfReady()
        expiry.expire()
        leases.maintain(at: now)
        v3Watches.tick(at: now)
        alarms.updateQuota()
        alarms.updateRoom()
        if startup.hasCaughtUp { alarms.updateQuotaAlarm() }
    }

    /// Executes the effects of one step of `ReplicaMachine`.
    func execute(_ effects: ReplicaEffects) {
        for request in effects.rejected { proposals.reject(request) }
        if let bytes = effects.bytesOverQuota { alarms.recordRejection(bytes: bytes) }
        for request in effects.persist {
            let completed = membership.recordAppended(request.entries)
            if raft.isLeading { leases.recordAppended(request.entries) }
            pipeline.persist(request, completing: completed)
        }
        pipeline.dispatchCommitted()
        for case .becameLeader in effects.logEvents { clockSteps.handleElection() }
        membership.send(effects.send)
        for message in effects.fetch { context.host.log.fetch(message) }
        for read in effects.readsReleased {
            if startup.isBarrier(read.number) { startup.handleCaughtUp() } else { reads.release(read.number) }
        }
        for number in effects.readsFailed { reads.fail(number, .noLeader) }
        if effects.makeStateDurable { stateQueue.makeDurable(upTo: raft.durablyCommitted) }
        if let target = effects.compactLog { pipeline.compactLog(upTo: target) }
        for member in effects.sendSnapshot { copies.requestSnapshot(for: member) }
        if let position = effects.installSnapshot { snapshots.install(position) }
        if let position = effects.dropSnapshot { snapshots.drop(position) }
        for event in effects.logEvents { for line in raft.logEvents(for: event) { logEvent(line) } }
        for finding in effects.findings { quarantine.handle(finding) }
        if effects.checkState { quarantine.suspect(because: "the states of the members differ") }
        if let rejected = effects.rejectedAppend { network.logRejectedEntry(from: rejected.from, at: rejected.index) }
        guard raft.updateLeader() else { return }
        leadership.handleLeaderChange()
        guard raft.isLeading else { return leases.stopLeading() }
        expiry.endSlice()
    }

    /// Handles the messages of the worker threads.
    package func receive(_ messages: [LoopMessage]) {
        // Each read completes before the next change is processed, so that a listing cached by `cacheListing` is never
        // older than the cache.
        for message in messages { work.performWithoutFlush { receive(message) } }
        // Sends what they have queued for the peers.
        work.perform {}
        assert(brokenInvariant == nil, "replica: \(brokenInvariant ?? "")")
    }

    /// The first invariant of the components that does not hold. All of them hold between two updates.
    package var brokenInvariant: StaticString? {
        do {
            try pipeline.checkInvariants()
            try proposals.checkInvariants()
            try leases.checkInvariants()
            try v2Watches.checkInvariants()
            try v3Watches.checkInvariants()
            return nil
        } catch {
            return error.invariant
        }
    }

    private func receive(_ message: LoopMessage) {
        switch message {
        case .persisted(let ticket, let requests, let bytes):
            for afterPersist in pipeline.completePersists(requests) {
                membership.send(afterPersist.messages)
                for request in afterPersist.completedRequests { proposals.complete(request, .nothing) }
            }
            pipeline.handlePersisted(ticket, bytes: bytes)
        case .entriesRead(let entries): pipeline.handleRead(entries)
        case .fetched(let message, let payloads): if !disk.isStopping { raft.step(.fetched(message, payloads)) }
        case .applied(let batch): handleApplied(batch)
        case .read(let number, let result): reads.complete(number, result)
        case .changes(let query, let events, let next, let rest):
            v3Watches.handleRevisions(query, events, next: next, rest: rest)
        case .leaseKeys(let query, let keys): leases.handleKeys(of: query, keys)
        case .tooManyLeaseKeys(let query): leases.failKeys(of: query, .exceedsBudget("too many keys to list"))
        case .watch(let token, let path, let lookup, let index): v2Watches.handleLookup(token, path, lookup, at: index)
        case .watchRejected(let token, let path): v2Watches.handleRejectedLookup(token, path)
        case .expirySlice(let time): expiry.proposeSlice(upTo: time)
        case .stateDurable(let index, let isIdle):
            raft.step(.stateDurable(index, isIdle: isIdle))
        case .logCompacted(let position): raft.step(.logCompacted(position))
        case .logExpired(let index): raft.step(.logExpired(index))
        case .logBytesAllowed(let bytes): raft.step(.logBytesAllowed(bytes))
        case .writeStalled(let file, let stall): health.handleWriteStall(of: file, reason: stall)
        case .commitDuration(let nanoseconds, isLog: true): pipeline.recordCommit(nanoseconds: nanoseconds)
        case .commitDuration(let nanoseconds, isLog: false):
            metrics.counters.stateCommits.record(nanoseconds: nanoseconds)
        case .installed(let snapshot): handleInstalled(snapshot)
        case .flushed: if !startup.handleStateFlushed() { copies.handleStateFlushed() }
        case .digests(let digests): if !disk.isStopping { health.handleDigests(digests) }
        }
    }

    private func handleApplied(_ batch: AppliedBatch) {
        raft.applied = batch.upTo
        pipeline.recordProgress(applied: batch.upTo.index)
        metrics.count(batch)
        proposals.reportSlowEntries(of: batch)
        membership.handleApplied(batch)
        accounts.handleApplied(batch)
        let hasExpired = expiry.handleApplied(batch)
        // The caches come first, so that a client that has seen an event cannot read the state before it.
        reads.handleApplied(batch)
        v2Watches.handleApplied(batch)
        leases.handleApplied(batch)
        v3Watches.handleApplied(batch)
        // After the events, so that watchers are notified before the writer gets its response.
        proposals.handleApplied(batch)
        pipeline.discardTimeline(upTo: batch.upTo.index)
        let requests = raft.machine.wantsAppliedRequests ? batch.requests(of: context.proposer) : []
        alarms.updateRoom()
        raft.step(.applied(batch.upTo, requests: requests, members: batch.members))
        clockSteps.handleApplied(time: batch.newestTime, ttlClockOffset: batch.ttlClockOffset)
        proposals.proposeIfDelayed()
        if raft.isEstablishedLeader { startup.handleCaughtUp() }
        startup.publishIfReady()
        // Expire the next slice, if there is one.
        if hasExpired { expiry.expire() }
    }

    /// Continues from a snapshot that has replaced the log and the state. The events in between were never applied
    /// individually on this member.
    private func handleInstalled(_ state: AppliedState) {
        let firstSkipped = reads.keysIndex + 1
        raft.applied = state.position
        expiry.earliest = state.earliestExpiration
        pipeline.recordProgress(applied: state.position.index)
        clockSteps.handleApplied(time: state.newestTime, ttlClockOffset: state.ttlClockOffset)
        if state.clusterVersion != membership.state.clusterVersion {
            membership.update(clusterVersion: state.clusterVersion)
        }
        reads.handleInstalled(state)
        snapshots.handleInstalled(state)
        membership.update(state.members)
        membership.update(format: state.format)
        accounts.update(state.authStores)
        v2Watches.resync(since: firstSkipped)
        leases.handleInstalled(state)
        v3Watches.resync(state)
        startup.publishIfReady()
    }
}
