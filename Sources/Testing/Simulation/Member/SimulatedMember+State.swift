import Codec
import Raft
import ReplicaCore
import Storage
import V2Store

/// The flush thread, and sending and receiving snapshots.
extension SimulatedMember {
    func scheduleFlush(after microseconds: UInt64) {
        guard !isFlushScheduled else { return }
        isFlushScheduled = true
        world.schedule(after: microseconds, .flushStep(process))
    }

    /// Flushes one write buffer, and checkpoints if that is due or requested.
    func flushStep() throws(StorageError) {
        isFlushScheduled = false
        do {
            if buffer == nil { buffer = stateMachine.freeze() }
            if let buffer {
                try stateWriter.write(buffer)
                try updateDiskState(isStateDatabaseFull: false)
                self.buffer = nil
                _ = stateMachine.completeFlush()
            }
            if random.happens(50), try stateWriter.compactStep(maxChanges: 1 + random.below(100)) {
                world.count("MVCC compaction slices")
            }
            if random.happens(20), try stateWriter.vacuumStep(isIdle: true) { world.count("vacuum steps") }
            if random.happens(5), try stateWriter.truncateWAL() {
                try handle(.stateDurable(stateWriter.durable.index, isIdle: random.happens(50)))
            }
            let wasRequested = wantsCheckpoint
            if try stateWriter.checkpointIfDue(force: wasRequested || random.happens(10)) {
                wantsCheckpoint = false
                try handle(.stateDurable(stateWriter.durable.index))
            } else if wasRequested {
                scheduleFlush(after: 100_000)
            }
        } catch .diskFull {
            if try stateWriter.reclaimSpace() { try handle(.stateDurable(stateWriter.durable.index)) }
            if buffer != nil { try updateDiskState(isStateDatabaseFull: true) }
            scheduleFlush(after: 250_000)
        } catch { throw error }
        if stateMachine.hasChanges { scheduleFlush(after: 200_000) }
    }

    // MARK: Sending

    /// Reads payloads that are no longer in memory from the log, and delivers them after a short delay.
    func fetch(_ message: Message) throws(StorageError) {
        guard case .append(_, let entries, _) = message.body else { return }
        let payloads = try logReader.payloads(of: entries[...], bytes: 1 << 20)
        if payloads == nil { world.count("failed fetches") }
        world.schedule(after: random.skewed(50...5_000), .notify(process, .fetched(message, payloads)))
    }

    func makeSnapshot(to peer: MemberID) throws(StorageError) {
        snapshotNumber += 1
        let path = "\(directory.transfer)/outgoing-\(snapshotNumber)"
        let manifest: SnapshotManifest
        do {
            manifest = try SnapshotFile.make(
                stateDatabase: directory.stateDatabase, log: directory.log, cluster: log.identity.cluster, to: path)
        } catch .rejected {
            world.count("snapshots abandoned")
            return try handle(.snapshotSent(peer, .origin, succeeded: false))
        } catch .diskFull {
            return try handle(.snapshotSent(peer, .origin, succeeded: false))
        } catch { throw error }
        let size = FileOperations.size(path) ?? 0
        let bytes = SimulatedDisk.files.read(path, 0, size) ?? []
        try FileOperations.remove(path)
        world.count("snapshots sent")
        world.schedule(
            after: random.within(world.settings.snapshotTime),
            .snapshotArrives(
                SnapshotTransfer(from: process, to: peer, term: machine.core.term, position: manifest.position, bytes: bytes)))
    }

    // MARK: Receiving

    /// Returns false when the transfer has failed.
    func receive(_ transfer: SnapshotTransfer, isInterrupted: Bool) throws(StorageError) -> Bool {
        snapshotNumber += 1
        let path = "\(directory.transfer)/incoming-\(snapshotNumber)"
        let bytes = isInterrupted ? Array(transfer.bytes.prefix(random.below(transfer.bytes.count + 1))) : transfer.bytes
        guard SimulatedDisk.files.append(path, bytes) else {
            try FileOperations.remove(path)
            return false
        }
        if isInterrupted { return false }
        try FileOperations.synchronize(path)
        let manifest = try SnapshotFile.verify(path, cluster: log.identity.cluster)
        offers.append((path, manifest))
        world.count("snapshots received")
        try handle(
            .snapshotReceived(
                from: transfer.from.member, term: transfer.term, manifest.position, manifest.configuration))
        return true
    }

    func drop(offer position: LogPosition) {
        guard let slot = offers.lastIndex(where: { $0.manifest.position == position }) else { return }
        try? FileOperations.remove(offers.remove(at: slot).path)
    }

    /// Runs on the log thread, after all earlier writes.
    func install(_ position: LogPosition) throws(StorageError) {
        guard let slot = offers.firstIndex(where: { $0.manifest.position == position }) else {
            return world.checks.report(
                "snapshots", "\(id) was asked to install a snapshot at \(position.index) that it does not have")
        }
        let offered = offers.remove(at: slot)
        try SnapshotInstall.stage(offered.path, in: directory)
        try log.beginInstall(offered.manifest)
        buffer = nil
        isStateDatabaseFull = false
        stateReader.close()
        try stateWriter.close()
        try SnapshotInstall.swap(in: directory)
        try log.finishInstall()
        stateWriter = try StateWriter(directory.stateDatabase, historyEvents: World.historyEvents)
        stateReader = try StateReader(path: directory.stateDatabase, as: .reader)
        stateMachine = try StateMachine(reader: stateReader, historyEvents: World.historyEvents)
        recent = [:]
        terms = (position.index, [])
        applyTarget = position.index
        world.count("snapshots installed")
        world.checks.installed(position, hash: stateMachine.state.hash, by: id)
        try handle(.snapshotInstalled(position, members: stateMachine.members))
        try updateDiskState()
        world.finishReads(on: self)
    }
}
