import Codec
import Raft
import ReplicaCore
import StorageFiles

/// The result of one run.
package struct Outcome: Sendable {
    package var violation: Violation?
    package var digest: String
    package var microseconds: UInt64
    /// The part of `microseconds` that was spent in quiet periods.
    package var quiet: UInt64
    package var faults: [FaultKind: Int]
    package var counts: [String: Int]
    package var completed: Int
    package var unknown: Int
    package var applied: UInt64
    /// The microseconds from each silent leader failure with healthy followers to the next applied write.
    package var failoverTimes: [UInt64] = []
    /// A summary of the settings drawn from the seed.
    package var settings = ""
}

extension World {
    /// Runs one seed: a safety phase in which faults are injected and no property may be violated, then a calm phase
    /// without faults in which the cluster must recover, and then the lasting faults.
    package static func run(
        seed: UInt64, settings: SimulationSettings? = nil, tracesMessages: Bool = false,
        trace: ((String) -> Void)? = nil
    ) -> Outcome {
        let world = World(seed: seed, settings: settings)
        world.trace = trace
        world.tracesMessages = tracesMessages
        return world.withCluster(world.run)
    }

    /// Bootstraps the cluster on the simulated disk, and ends its processes after `body`.
    func withCluster<Value>(_ body: () throws -> Value) rethrows -> Value {
        var files = SimulatedDisk.files
        files.logFrames = settings.logFrames
        return try FileSystem.$simulated.withValue(files) {
            bootstrap()
            defer {
                for host in hosts {
                    host.member.take()?.stop()
                    host.reference = nil
                }
                time = SimulatedTime()
            }
            return try body()
        }
    }

    private func run() -> Outcome {
        if settings.keepsLearner { faults.toAdd.append(addHost()) }
        for client in workload.clients.indices { schedule(after: random.below(2_000_000), .client(client)) }
        for watcher in watchersNext.indices { schedule(after: random.below(5_000_000), .watch(watcher)) }
        startBackgroundClients()
        schedule(after: settings.faultPause.upperBound, .fault)
        schedule(after: 1_000_000, .administer)
        if settings.quiet != nil { schedule(after: faults.random.within(settings.busy), .quiet(.begin)) }
        while checks.isPassing, now < settings.safetyPhase { advance() }
        if checks.isPassing { beginCalmPhase() }
        awaitRecovery()
        for fault in settings.lastingFaults where checks.isPassing {
            LivenessTrial(self)?.run(fault)
            awaitRecovery()
        }
        if checks.isPassing { checks.checkFinalState() }
        if checks.isPassing { checkStates() }
        if checks.isPassing { checkArchive() }
        if checks.isPassing {
            // Operations that are still pending may have taken effect and been observed by other clients.
            for client in workload.clients.indices { workload.end(client, .unknown, at: now) }
            checkHistories()
        }
        for host in hosts { checks.addToDigest(disk.calls(host.volume)) }
        checks.addToDigest(now)
        return Outcome(
            violation: checks.violation, digest: checks.digest.hex, microseconds: now, quiet: min(quietTime, now),
            faults: faults.counts, counts: counts,
            completed: workload.succeeded, unknown: workload.unknown, applied: checks.applied.value,
            failoverTimes: failoverTimes, settings: settings.text)
    }

    private func awaitRecovery() {
        let end = now + settings.livenessPhase
        advance(by: 500_000)
        while checks.isPassing, now < end {
            advance(by: 500_000)
            if isFullyRecovered(), areBackgroundClientsDone { return }
        }
        guard checks.isPassing else { return }
        if isFullyRecovered() { reportUnfinishedBackgroundWork() }
        checks.report(
            "liveness", "not recovered after \(settings.livenessPhase / 1_000_000) s without faults: \(state)")
    }

    /// Runs the events of at least this many microseconds.
    func advance(by microseconds: UInt64) {
        let end = now + microseconds
        while checks.isPassing, now < end { advance() }
    }

    private func advance() {
        guard let event = time.advance() else { return checks.report("simulation", "the event queue is empty") }
        execute(event)
    }

    // MARK: Events

    private func execute(_ event: SimulationEvent) {
        switch event {
        case .deliver(let message, let from, let time):
            messagesInFlight -= 1
            deliver(message, from: from, after: time, event)
        case .step(let process, let body): inProcess(process, event, body)
        case .snapshotArrives(let transfer): deliverSnapshot(transfer, event)
        case .background(let client): act(client)
        case .client(let number): client(number)
        case .clientTimeout(let number, let operation): handleClientTimeout(number, operation)
        case .watch(let number): watch(number)
        case .start(let id): start(id)
        case .exit(let process):
            guard running(process) != nil else { return }
            terminate(process.member)
            restart(process.member, after: random.within(1_000...2_000_000))
        case .fault: injectNextFault()
        case .heal(let kind, let id): heal(kind, id)
        case .checkFullLeader(let id, let faults, let moment): checkFullLeader(id, faultsBefore: faults, moment)
        case .administer: administer()
        case .quiet(let moment): advanceQuietPeriod(moment)
        }
    }

    /// Runs a step of a process, or defers the event until the process is no longer paused.
    private func inProcess(
        _ process: MemberProcess, _ event: SimulationEvent, _ body: MemberStep
    ) {
        guard let member = running(process) else { return }
        guard member.pausedUntil <= now else { return schedule(at: member.pausedUntil, event) }
        step(process, body)
    }

    private func deliver(
        _ message: PeerMessage, from: MemberID, after time: SimulatedLinks.TimeMessage?, _ event: SimulationEvent
    ) {
        guard let member = hosts[hostIndex(of: message.to)].member, !network.isBlocked(from: from, to: message.to)
        else { return }
        checks.addToDigest(8, now, message.to.value)
        if tracesMessages { traceEvent("\(from) > \(message.to): \(World.summary(message))") }
        if member.pausedUntil > now { messagesInFlight += 1 }
        inProcess(member.process, event) { member in
            guard member.links.accept(from, by: member.replica) else { return }
            if let time { member.links.receive(time, from: from, by: member.replica) }
            member.links.receive(message, by: member)
        }
    }

    private static func summary(_ message: PeerMessage) -> String {
        switch message {
        case .raft(let message, _):
            if case .append(let previous, let entries, let commit) = message.body {
                return
                    "term \(message.term) append after \(previous.index)/\(previous.term), \(entries.count) entries, commit \(commit)"
            }
            return "term \(message.term) \(message.body)"
        case .stateReport(_, _, let report): return "state report, \(report.status), \(report.digests.count) digests"
        case .forward(_, _, let term, let number, let payloads):
            return "term \(term) forward \(number), \(payloads.count) payloads"
        case .forwarded(_, _, let term, let number): return "term \(term) forwarded \(number)"
        case .health(_, _, let report): return "\(report)"
        case .denied, .leaseRequest, .leaseResponse: return "runtime message"
        }
    }

    private func deliverSnapshot(_ transfer: SnapshotTransfer, _ event: SimulationEvent) {
        var outcome = SnapshotOutcome.failed("no response")
        if let member = hosts[hostIndex(of: transfer.to)].member {
            guard member.pausedUntil <= now else { return schedule(at: member.pausedUntil, event) }
            let isInterrupted =
                network.isBlocked(from: transfer.from.member, to: transfer.to)
                || (faults.interruptsSnapshots && faults.random.happens(70))
            if isInterrupted { count("snapshots interrupted") }
            step(member.process) { (member: SimulatedMember) throws(StorageError) in
                guard member.links.accept(transfer.from.member, by: member.replica) else { return }
                try member.files.receive(transfer, isInterrupted: isInterrupted, by: member.replica) { outcome = $0 }
            }
        }
        if network.isBlocked(from: transfer.to, to: transfer.from.member) { outcome = .failed("no response") }
        traceEvent("the snapshot for \(transfer.to) ends: \(outcome)")
        let report: MemberStep = { [outcome, completion = transfer.completion] _ in completion(outcome) }
        schedule(after: random.within(100...50_000), .step(transfer.from, report))
    }

    // MARK: Calm phase

    /// Ends all faults and restarts every member that can run. Pauses run out by themselves.
    private func beginCalmPhase() {
        isCalm = true
        traceEvent("calm")
        network.heal()
        network.extraLossPercent = 0
        network.isCalm = true
        faults.interruptsSnapshots = false
        endElectionStormCheck()
        for slot in hosts.indices {
            let host = hosts[slot]
            disk.setFull(host.volume, false)
            disk.crash(host.volume, afterCalls: 0, seed: 0)
            disk.fail(host.volume, .sync, afterCalls: 0)
            hosts[slot].isSlow = false
            hosts[slot].isFull = false
            hosts[slot].hungFiles = []
            if host.member == nil, host.incarnation > 0 { restart(host.id, after: 1_000) }
        }
    }

    /// Whether there is a leader, the operator is idle, every voter has applied the whole log, and clients have been
    /// served in the calm phase.
    private func isFullyRecovered() -> Bool {
        guard let leader, faults.isOperatorIdle,
            !workload.clients.contains(where: { $0.pending != nil && !$0.isStopped })
        else {
            stopClients()
            return false
        }
        stopClients()
        guard servedInCalm >= 10, !hosts.contains(where: { $0.reference != nil && isMember($0.id) }) else {
            return false
        }
        // The verdict waits for a check of each member's state, which starts again after a restart.
        if let slot = settings.divergingHost, !hosts[slot].isDiverged { return false }
        let core = leader.machine.core
        for voter in core.configuration.voters {
            guard let member = hosts[hostIndex(of: voter)].member, member.stateMachine.applied.index == core.last.index,
                member.replica.statistics.status.fault == nil
            else {
                return false
            }
        }
        return true
    }

    /// Stops the clients once enough operations have completed, so that the cluster becomes idle.
    private func stopClients() {
        guard servedInCalm >= 10 else { return }
        for client in workload.clients.indices { workload.clients[client].isStopped = true }
    }

    var state: String {
        let leading =
            leader.map { "\($0.id) leads in term \($0.machine.core.term) with \($0.machine.core.configuration.voters)" }
            ?? "no leader"
        let members = hosts.map { host in
            guard let member = host.member else { return "\(host.id) \(host.isGone ? "gone" : "down")" }
            let core = member.machine.core
            return
                "\(host.id) \(core.role) term \(core.term) last \(core.last.index) committed \(core.durablyCommitted) applied "
                + "\(member.stateMachine.applied.index)"
        }
        return "\(leading); served \(servedInCalm); operator \(faults.toReplace) \(faults.toRemove) \(faults.toAdd); "
            + members.joined(separator: "; ")
    }

    private func checkHistories() {
        for (key, history) in workload.allHistories {
            switch Linearizability.check(history) {
            case .legal: break
            case .undecided: count("histories too wide to check")
            case .illegal:
                let lines = history.map {
                    "\($0.called)-\($0.returned) client \($0.client): \($0.action) \($0.outcome)"
                }
                return checks.report("linearizability", "key \(key)\n" + lines.joined(separator: "\n"))
            }
        }
    }
}
