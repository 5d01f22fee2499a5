import Members
import Raft
import RaftLog
import Repair
import ReplicaCore
import StateStore
import StorageFiles
import Workers

/// The life cycle of hosts and their processes.
extension World {
    /// Adds a host with an empty disk.
    @discardableResult
    func addHost() -> MemberID {
        let number = hosts.count
        // Scatter the IDs, like the hashes that real IDs are.
        let id = MemberID(UInt64(number + 1) &* 0x9E37_79B9 & 0xFFFF_FFFF | 1 << 32)
        let skew = number < settings.clockSkews.count ? settings.clockSkews[number] : 0
        add(SimulatedHost(id: id, clockStart: 1_000 + random.below(1 << 20), clockSpeed: UInt64(1_000 + skew)))
        disk.setTime(milliseconds: World.wallClockStart / 1_000_000)
        return id
    }

    static func member(_ id: MemberID, isLearner: Bool = false) -> Member {
        Member(id: id, name: "\(id)", peerURLs: ["http://\(id):2380"], isLearner: isLearner)
    }

    /// The inverse of `member`.
    static func id(ofPeerURLs urls: [String]) -> MemberID {
        MemberID(urls.first.flatMap { UInt64($0.dropFirst("http://".count).prefix { $0 != ":" }, radix: 16) } ?? 0)
    }

    /// Bootstraps the cluster. All initial members write the same first entries.
    func bootstrap() {
        for _ in 0..<settings.members { addHost() }
        let members = hosts.map { World.member($0.id) }
        for host in hosts {
            do {
                try FileOperations.makeDirectories(host.directory.member)
                try host.directory.createLog(
                    of: host.id, in: World.cluster, initialMembers: members)
            } catch {
                checks.report("bootstrap", "\(error)")
            }
            schedule(after: random.below(1_000_000), .start(host.id))
        }
    }

    /// Prepares the host of a member that was added to a running cluster.
    func join(_ id: MemberID) {
        let host = hosts[hostIndex(of: id)]
        // If the disk is full, the operator tries again later.
        guard !host.isFull else {
            host.isStarting = false
            return
        }
        do {
            try FileOperations.makeDirectories(host.directory.member)
            try host.directory.createLog(of: id, in: World.cluster, initialMembers: nil)
        } catch {
            checks.report("joining", "\(error)")
        }
        schedule(after: random.below(1_000_000), .start(id))
    }

    /// Starts the process from the contents of its disk. Injected corruption makes the host unusable; any other
    /// corruption is a violation.
    func start(_ id: MemberID) {
        let slot = hostIndex(of: id)
        hosts[slot].isStarting = false
        guard hosts[slot].member == nil, !hosts[slot].isGone else { return }
        hosts[slot].incarnation += 1
        let process = MemberProcess(member: id, incarnation: hosts[slot].incarnation)
        do {
            guard try healIfMarked(hosts[slot]) else { return restart(id, after: 1_000_000) }
            let stores = try openStores(of: hosts[slot])
            let member = try SimulatedMember(stores, on: SimulatedLoop(process, world: self, random: random.fork()))
            hosts[slot].member = member
            count("starts")
            count("starts in format \(stores.stateMachine.state.format)")
            let last = stores.log.tail.position.index
            traceEvent("\(id) starts: term \(member.term), last \(last), applied \(stores.stateMachine.applied.index)")
            checks.addToDigest(10, id.value, last.value, member.term.value)
            step(process) { $0.start() }
        } catch {
            fail(process, error)
        }
    }

    /// Opens the stores as the server does, and checks how it went.
    private func openStores(of host: SimulatedHost) throws(StorageError) -> OpenedStores {
        try host.directory.emptyTransferDirectory()
        // A full disk can leave no checkpoint marker.
        let hadMarker = FileOperations.size(host.directory.stateDatabase + "-checkpoint") ?? 0 > 0
        var wasVerified = false
        let stores = try OpenedStores.open(host.directory, settings.configuration(of: host.id)) { event in
            if case .verifyingStateDatabase = event { wasVerified = true }
        }
        let hasLostFrames = stores.stateWAL.isCorrupted
        if host.isSuspect || hasLostFrames && host.reference == nil { try compareWithHash(stores) }
        guard !host.isUnreliable else { return stores }
        if hasLostFrames { count("starts with a gap in the WAL") }
        if wasVerified, hadMarker { checks.report("start", "\(host.id) read its whole state without any corruption") }
        return stores
    }

    /// Checks a disk with flipped bits or lost frames: corruption that the startup checks missed must not have affected
    /// the state.
    private func compareWithHash(_ stores: OpenedStores) throws(StorageError) {
        let reader = try StateReader(path: stores.directory.stateDatabase, as: .reader)
        defer { reader.close() }
        let found = try StateSummary(reader).hash
        let stored = try reader.state().hash
        guard found != stored else { return }
        checks.report(
            "corruption",
            "\(stores.log.identity.member) started with the state hash \(found.hex), but \(stored.hex) is stored")
    }

    /// Runs one step of a process. If its storage fails, the process ends, as the real server does.
    func step(_ process: MemberProcess, _ body: MemberStep) {
        guard let member = running(process) else { return }
        do { try body(member) } catch { return fail(process, error) }
        member.endStep()
    }

    /// Handles a storage failure, which is a violation unless it was injected.
    private func fail(_ process: MemberProcess, _ error: StorageError) {
        let slot = hostIndex(of: process.member)
        let volume = hosts[slot].volume
        let isPowerLoss = disk.hasCrashed(volume)
        let wasInjected = disk.hasFailed(volume) || isPowerLoss
        traceEvent("\(process.member) stops: \(error)")
        if !wasInjected, hosts[slot].reference != nil, error.isCorruption(inStateOf: hosts[slot].directory) {
            return restartToHeal(hosts[slot], after: error)
        }
        if case .corrupted = error, !isPowerLoss, hosts[slot].isSuspect {
            count("corruption detected")
            terminate(process.member)
            return lose(process.member)
        }
        if case .diskFull = error, hosts[slot].isFull {
            // The member cannot start or install a snapshot. The operator restarts it when there may be space.
            count("stopped by a full disk")
            terminate(process.member)
            return restart(process.member, after: random.within(100_000...5_000_000))
        }
        guard wasInjected || hosts[slot].isSuspect else {
            return checks.report("storage", "\(process.member): \(error)")
        }
        count(isPowerLoss ? "power lost in a write" : "stopped by a failed call")
        // After a failed fsync the contents of the disk are unknown, so the host is rebooted.
        disk.fail(volume, .sync, afterCalls: 0)
        if !isPowerLoss { disk.crash(volume, seed: random.next()) }
        terminate(process.member)
        restart(process.member, after: random.within(10_000...5_000_000))
    }

    /// Ends the process. Its peers may notice that their connections have closed.
    func terminate(_ id: MemberID, peersNotice: Bool = true) {
        let slot = hostIndex(of: id)
        guard let member = hosts[slot].member else { return }
        highestTerminatedTerm = max(highestTerminatedTerm, member.term.value)
        disk.kill(hosts[slot].volume)
        hosts[slot].member = nil
        network.dropUnsent(id)
        abandonClients(of: id)
        member.stop()
        for peer in runningMembers { peer.links.disconnect(id) }
        guard peersNotice else { return }
        for peer in runningMembers where !network.isBlocked(from: id, to: peer.id) && random.happens(80) {
            let delay = random.within(100...50_000)
            peer.loop.run(after: delay) { $0.replica.peers.handle(.linkLost(id, .outgoing)) }
            if random.happens(80) { peer.loop.run(after: delay + 100) { $0.replica.peers.handle(.memberDown(id)) } }
        }
    }

    func restart(_ id: MemberID, after microseconds: UInt64) {
        let slot = hostIndex(of: id)
        guard !hosts[slot].isStarting, !hosts[slot].isGone else { return }
        hosts[slot].isStarting = true
        schedule(after: microseconds, .start(id))
    }

    /// Loses the member's disk permanently. It never returns under the same identity.
    func lose(_ id: MemberID) {
        let slot = hostIndex(of: id)
        hosts[slot].isGone = true
        disk.wipe(hosts[slot].volume)
        faults.toReplace.append(id)
        traceEvent("\(id) is lost")
    }
}
