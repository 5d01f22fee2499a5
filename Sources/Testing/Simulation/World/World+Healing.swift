import Raft
import Repair
import StateStore
import StateTransfer
import StorageFiles

/// Lost and misdirected page writes, and the healing that follows them.
///
/// The invariant: while one sound copy exists, no acknowledged write is lost. Every state that is installed, healed or
/// left at the end must pass `StateCheck` and have the hash that the log gives at its index.
extension World {
    private static let pageBytes = 4096

    var hadPageFault: Bool { faults.counts[.lostPageWrite] != nil || faults.counts[.misdirectedPageWrite] != nil }

    /// The checker of the history allows no wrong record, so runs with a history have no page faults.
    func beginPageFault(_ kind: FaultKind, on victim: SimulatedMember) {
        guard settings.history == nil, victim.loop.host.earlierState == nil, let bytes = checkpointedState(of: victim)
        else {
            return
        }
        victim.loop.host.earlierState = bytes
        schedule(after: faults.random.within(500_000...5_000_000), .heal(kind, victim.id))
    }

    /// The kernel's cache hides a lost write, so it shows at a restart.
    func finishPageFault(_ kind: FaultKind, on id: MemberID) {
        let host = hosts[hostIndex(of: id)]
        guard let earlier = host.earlierState.take(), !isQuiet, mayLose(id), !host.isSuspect, !host.isFull,
            faults.oldDisk == nil,
            let member = host.member, let sound = checkpointedState(of: member)
        else { return }
        let pages = stride(from: 0, to: sound.count, by: Self.pageBytes).map { $0..<$0 + Self.pageBytes }
        let written = pages.filter { $0.upperBound <= earlier.count && earlier[$0] != sound[$0] }
        guard !written.isEmpty else { return }
        terminate(id)
        restart(id, after: faults.random.within(10_000...2_000_000))
        var bytes = sound
        let page = faults.random.pick(written)
        if kind == .misdirectedPageWrite { bytes[faults.random.pick(pages)] = sound[page] }
        bytes[page] = earlier[page]
        disk.crash(host.volume, afterCalls: 0, seed: 0)
        disk.fail(host.volume, .sync, afterCalls: 0)
        do throws(StorageError) {
            host.reference = try ReferenceState(sound, of: id)
            _ = SimulatedDisk.files.overwrite(host.directory.stateDatabase, bytes)
            try FileOperations.synchronize(host.directory.stateDatabase)
        } catch { checks.report("simulation", "\(error)") }
        faults.count(kind)
        traceEvent("fault: \(kind) \(id), page \(page.upperBound / Self.pageBytes)")
    }

    private func checkpointedState(of member: SimulatedMember) -> [UInt8]? {
        var bytes: [UInt8]?
        step(member.process) { (member) throws(StorageError) in
            guard member.isStateOpen, try member.stateWriter.reclaimSpace() else { return }
            let path = member.directory.stateDatabase
            bytes = SimulatedDisk.files.read(path, 0, FileOperations.size(path) ?? 0)
        }
        return bytes
    }

    /// The scrub often comes late, so that the other detectors get their turn.
    func scheduleScrub(of member: SimulatedMember) {
        member.loop.run(after: random.within(100_000...30_000_000)) { [unowned self] (member) throws(StorageError) in
            guard member.loop.host.reference != nil else { return }
            try requireSoundState(of: member.loop.host)
            count("harmless page faults")
            member.loop.host.reference = nil
            schedule(after: 0, .exit(member.process))
        }
    }

    private func requireSoundState(of host: SimulatedHost) throws(StorageError) {
        // Only a fault of the disk excuses leftovers.
        let state =
            hadPageFault ? try StateCheck.run(in: host.directory) : try StateCheck.run(host.directory.stateDatabase)
        checks.installed(state.applied, hash: state.hash, by: host.id)
        guard !hadPageFault else { return }
        let reader = try StateReader(path: host.directory.stateDatabase, as: .reader)
        defer { reader.close() }
        if try FastPass(reader) == nil { checks.report("sound states", "the check of \(host.id) needs the join") }
    }

    /// At the end of a run. Without page faults, it shows that `StateCheck` raises no false alarm.
    func checkStates() {
        for host in hosts where host.member != nil && !host.isUnreliable {
            do { try requireSoundState(of: host) } catch { checks.report("sound states", "\(host.id): \(error)") }
        }
    }

    /// As `HealingRestart`. If the marker cannot be made, the corruption is found again.
    func restartToHeal(_ host: SimulatedHost, after error: StorageError) {
        try? CorruptionMarker(in: host.directory).create(reason: error.description)
        _ = disk.hasCrashed(host.volume)
        terminate(host.id)
        restart(host.id, after: random.within(10_000...1_000_000))
    }

    /// As `Healer`, with the real `StateRepair`. Returns false if there is no source yet.
    func healIfMarked(_ host: SimulatedHost) throws(StorageError) -> Bool {
        let marker = CorruptionMarker(in: host.directory)
        guard marker.exists else { return true }
        guard !host.isFull else { return false }
        let repair = try StateRepair(host.directory)
        defer { repair.close() }
        guard try repair.confirmCorruption(isCancelled: { false }) else { return true }
        guard let replacement = try findReplacement(repair, for: host) else { return false }
        try repair.install(replacement, reason: "simulated")
        host.reference = nil
        if replacement != .emptyState { try requireSoundState(of: host) }
        count("members healed")
        traceEvent("\(host.id) has healed")
        // The operator's part.
        try FileOperations.removeTree(marker.keptPath)
        return true
    }

    private func findReplacement(_ repair: StateRepair, for host: SimulatedHost) throws(StorageError) -> StateRepair
        .Replacement?
    {
        for peer in random.shuffled(runningMembers)
        where !peer.replica.quarantine.isActive && !network.isBlocked(from: peer.id, to: host.id) {
            do throws(StorageError) {
                try repair.discardReplacement()
                try PreparedCopy(
                    .snapshot(log: peer.directory.log), of: peer.directory.stateDatabase,
                    identity: Identity(member: peer.id, cluster: World.cluster, origin: ""), at: repair.replacementPath
                ).save()
                return try repair.accept(SnapshotFile.verify(repair.replacementPath, cluster: World.cluster))
            } catch {
                if disk.hasUnreportedFault(host.volume) { throw error }
                if error.isCorruption {
                    submit(to: peer) { $0.replica.quarantine.suspect(because: "a healing member") }
                }
            }
        }
        try repair.discardReplacement()
        return try? repair.rebuild { false }
    }
}
