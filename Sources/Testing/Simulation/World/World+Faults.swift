import Codec
import Raft
import ReplicaCore
import StorageFiles
import TestDoubles

/// Fault injection, one fault at a time.
extension World {
    func injectNextFault() {
        guard !isCalm else { return }
        guard !isQuiet else { return schedule(at: quietUntil, .fault) }
        schedule(after: faults.random.within(settings.faultPause), .fault)
        guard !settings.faults.isEmpty else { return }
        let kind = faults.random.pick(settings.faults)
        // Another fault invalidates the failover measurement in progress.
        outage = nil
        guard let victim = inject(kind) else { return }
        faults.count(kind)
        traceEvent("fault: \(kind) \(victim == .none ? "" : "\(victim)")")
        checks.addToDigest(7, UInt64(kind.rawValue), victim.value)
    }

    /// Returns the affected member, or nil if the fault is not possible now.
    private func inject(_ kind: FaultKind) -> MemberID? {
        let members = runningMembers
        guard !members.isEmpty else { return nil }
        var victim = faults.random.pick(members)
        if faults.random.happens(40), let leader { victim = leader }
        let id = victim.id
        switch kind {
        case .kill, .crash, .crashAll, .pause: stop(kind, victim)
        case .silentDeath: dieSilently(victim)
        case .crashInWrite, .slowDisk, .hungDisk, .fullDisk, .failedWrite, .lostDisk, .flippedBit:
            return injectDiskFault(kind, victim)
        case .partitionHalves, .partitionOneWay, .partitionRing, .leaderAlone, .linkLost, .lossyNetwork:
            return injectNetworkFault(kind, victim)
        case .lateLeader:
            guard let leader else { return nil }
            let side = [leader.id] + leader.machine.core.configuration.learners
            network.delay(side, by: faults.random.within(500_000...3_000_000), at: now)
            return leader.id
        case .clockJump:
            hosts[hostIndex(of: id)].wallClockOffset += (Int64(faults.random.below(7_200)) - 3_600) * 1_000_000_000
        case .transfer:
            guard let leader else { return nil }
            let target = faults.random.pick(members).id
            submit(to: leader) { $0.replica.leadership.move(to: target.value) { _ in } }
        case .shutdown:
            // The operator stops the process after it has handed over the leadership.
            submit(to: victim) { [self] member in
                let process = member.process
                member.replica.leadership.handOver { [self] in schedule(after: 0, .exit(process)) }
            }
        case .membership: return changeMembership()
        case .removedReturns:
            guard mayLose(id), members.count > 1 else { return nil }
            faults.toRemove.append(id)
            faults.toReturn.append(id)
            terminate(id)
            hosts[hostIndex(of: id)].isGone = true
        case .oldDisk:
            // Counted when the image is restored.
            saveImage(of: victim)
            return nil
        case .lostPageWrite, .misdirectedPageWrite:
            // Counted when the page is replaced.
            beginPageFault(kind, on: victim)
            return nil
        case .fullLeader:
            guard let leader else { return nil }
            fillLeader(leader)
            return leader.id
        case .allFull: fillAll()
        case .longReader:
            let path = faults.random.pick([victim.directory.log, victim.directory.stateDatabase])
            step(victim.process) { (member: SimulatedMember) throws(StorageError) in
                member.outsideReader = try ReadTransaction(on: path)
            }
            schedule(after: faults.random.within(1_000_000...30_000_000), .heal(kind, id))
        case .deletedWAL: return deleteWAL(of: victim)
        case .interruptedSnapshots:
            faults.interruptsSnapshots = true
            schedule(after: faults.random.within(1_000_000...20_000_000), .heal(kind, .none))
        }
        return id
    }

    private func stop(_ kind: FaultKind, _ victim: SimulatedMember) {
        let pause: UInt64 =
            faults.random.happens(50)
            ? faults.random.within(1_000...2_000_000) : faults.random.within(1_000_000...30_000_000)
        switch kind {
        case .pause: victim.pausedUntil = max(victim.pausedUntil, now + faults.random.within(10_000...15_000_000))
        case .crashAll:
            for member in runningMembers {
                if faults.random.happens(80) {
                    disk.crash(hosts[hostIndex(of: member.id)].volume, seed: faults.random.next())
                }
                terminate(member.id, peersNotice: false)
                restart(member.id, after: faults.random.within(1_000...5_000_000))
            }
        default:
            let isPowerLoss = kind == .crash
            if isPowerLoss { disk.crash(hosts[hostIndex(of: victim.id)].volume, seed: faults.random.next()) }
            terminate(victim.id, peersNotice: !isPowerLoss)
            restart(victim.id, after: pause)
        }
    }

    private func injectDiskFault(_ kind: FaultKind, _ victim: SimulatedMember) -> MemberID? {
        let id = victim.id
        let slot = hostIndex(of: id)
        let volume = hosts[slot].volume
        switch kind {
        case .crashInWrite:
            let keep = faults.random.happens(30) ? SimulatedDisk.Keep.unsynced : .any
            disk.crash(volume, afterCalls: faults.random.within(1...40), seed: faults.random.next(), keep: keep)
        case .failedWrite:
            disk.fail(volume, faults.random.pick([.write, .sync]), afterCalls: faults.random.within(1...40))
        case .slowDisk:
            hosts[slot].isSlow = true
            schedule(after: faults.random.within(1_000_000...30_000_000), .heal(kind, id))
        case .hungDisk:
            hosts[slot].hungFiles = faults.random.pick([[.log], [.state], [.log, .state]])
            schedule(after: faults.random.skewed(500_000...90_000_000), .heal(kind, id))
        case .fullDisk:
            fillDisk(id, for: faults.random.within(1_000_000...30_000_000), kind)
            beginElectionStormCheck()
        case .lostDisk:
            guard mayLose(id) else { return nil }
            terminate(id)
            lose(id)
        default:
            guard mayLose(id) else { return nil }
            hosts[slot].isSuspect = true
            terminate(id)
            disk.crash(volume, seed: faults.random.next(), keep: .everything)
            guard flipBits(slot) else { return nil }
            restart(id, after: faults.random.within(10_000...5_000_000))
        }
        return id
    }

    /// Spares the log's WAL: its last transaction may have been acknowledged, and a flipped bit there is
    /// indistinguishable from a torn write.
    private func flipBits(_ slot: Int) -> Bool {
        let directory = hosts[slot].directory
        var isDone = false
        for _ in 0...faults.random.below(3) {
            let path = faults.random.pick([directory.log, directory.stateDatabase, directory.stateDatabase + "-wal"])
            guard let size = FileOperations.size(path), size > 0 else { continue }
            let offset = faults.random.below(size)
            traceEvent("flipped a bit of \(path) at offset \(offset) of \(size)")
            isDone = disk.flip(path, at: offset, bit: faults.random.below(8)) || isDone
        }
        return isDone
    }

    /// The next start must either recover everything or report corruption.
    private func deleteWAL(of victim: SimulatedMember) -> MemberID? {
        let id = victim.id
        guard mayLose(id) else { return nil }
        let path = faults.random.pick([
            victim.directory.log, victim.directory.stateDatabase, victim.directory.stateDatabase,
        ])
        let last = victim.log.tail.position.index
        hosts[hostIndex(of: id)].isSuspect = true
        terminate(id)
        for suffix in ["-wal", "-shm"] { _ = SimulatedDisk.files.remove(path + suffix) }
        start(id)
        guard let restarted = hosts[hostIndex(of: id)].member else { return id }
        count("starts without a WAL")
        if restarted.log.tail.position.index < last {
            checks.report(
                "durability", "\(id) starts without \(path)-wal although its log no longer reaches entry \(last)")
        }
        return id
    }

    private func injectNetworkFault(_ kind: FaultKind, _ victim: SimulatedMember) -> MemberID? {
        let ids = faults.random.shuffled(hosts.filter { !$0.isGone }.map(\.id))
        guard ids.count > 1 else { return nil }
        let others = ids.filter { $0 != victim.id }
        switch kind {
        case .partitionHalves:
            let cut = 1 + faults.random.below(ids.count - 1)
            network.split(Array(ids.prefix(cut)), from: Array(ids.dropFirst(cut)))
        case .partitionOneWay:
            for other in others where faults.random.happens(70) {
                if faults.random.happens(50) {
                    network.block(from: victim.id, to: other)
                } else {
                    network.block(from: other, to: victim.id)
                }
            }
        case .partitionRing:
            guard ids.count > 3 else { return nil }
            network.makeRing(ids)
        case .leaderAlone:
            guard let leader else { return nil }
            network.split([leader.id], from: ids.filter { $0 != leader.id })
        case .lossyNetwork: network.extraLossPercent = faults.random.pick([5, 30, 60])
        default:
            let peer = faults.random.pick(others)
            submit(to: victim) { $0.replica.peers.handle(.linkLost(peer, .outgoing)) }
            return victim.id
        }
        schedule(after: faults.random.within(200_000...20_000_000), .heal(kind, victim.id))
        return victim.id
    }

    func heal(_ kind: FaultKind, _ id: MemberID) {
        // The calm phase has ended the faults of disks and links. Those that exist in it are meant to last.
        switch kind {
        case .slowDisk: hosts[hostIndex(of: id)].isSlow = false
        case .hungDisk: if !isCalm { hosts[hostIndex(of: id)].hungFiles = [] }
        case .fullDisk, .fullLeader, .allFull: freeDisk(id)
        case .lossyNetwork: network.extraLossPercent = 0
        case .interruptedSnapshots: faults.interruptsSnapshots = false
        case .membership: retire(id)
        case .lostPageWrite, .misdirectedPageWrite: finishPageFault(kind, on: id)
        case .oldDisk: advanceRollback()
        case .longReader: hosts[hostIndex(of: id)].member?.outsideReader = nil
        default: if !isCalm { network.heal() }
        }
    }
}
