import Codec
import NIOCore
import PeerTransport
import Raft
import ReplicaCore
import Storage

/// Sends snapshots to members that need entries which the log no longer holds, and receives them. `+Backups` makes the copies.
extension ReplicaService {
    // MARK: Sending

    func sendSnapshot(to member: MemberID) {
        backupScheduler.requestSnapshot(for: member)
        startNextCopy()
    }

    func send(_ manifest: SnapshotManifest, _ path: String, to member: MemberID) {
        guard !diskState.isStopping, let links else { return removeTransfer(path) }
        guard !diskState.isQuarantined else {
            return finishSendingSnapshot(manifest.position, path, to: member, .rejected("CORRUPT alarm"))
        }
        let header = SnapshotHeader(
            position: manifest.position, term: machine.core.term, configuration: manifest.configuration,
            stateHash: manifest.stateHash)
        let start = WallClock.monotonic
        metrics.snapshots[member, default: .init()].sending += 1
        links.sendSnapshot(to: member, header, path: path) { [self] outcome in
            performOrDeferUpdate { [self] in
                metrics.recordSnapshotSent(
                    to: member, nanoseconds: UInt64(max(0, WallClock.monotonic - start)), succeeded: outcome.succeeded)
                finishSendingSnapshot(manifest.position, path, to: member, outcome)
            }
        }
    }

    private func finishSendingSnapshot(_ position: LogPosition, _ path: String, to member: MemberID, _ outcome: SnapshotOutcome) {
        removeTransfer(path)
        guard !diskState.isStopping, snapshots.recordSendOutcome(member, position, outcome, at: WallClock.monotonic) else {
            return
        }
        step(.snapshotSent(member, position, succeeded: outcome.succeeded))
    }

    /// Called when the reason for which the member rejected a snapshot may have passed.
    func endSnapshotBackoff(to member: MemberID) {
        if snapshots.endBackoff(for: member) { step(.snapshotSent(member, .origin, succeeded: false)) }
    }

    func handleSnapshotCopyError(_ error: StorageError, for member: MemberID) {
        if case .corrupted = error { fail(error) }
        logEvent(.snapshotFailed("for \(member): \(error)"))
        snapshots.recordCopyFailure(member, at: WallClock.monotonic, isDiskFull: error.writeStall == .diskFull)
    }

    func removeTransfer(_ path: String) {
        // Leftover files are removed at the next start.
        do { try FileOperations.remove(path) } catch { logEvent(.snapshotFailed("\(error)")) }
    }

    // MARK: Receiving

    private func rejectionReason(of header: SnapshotHeader) -> String? {
        if diskState.isStopping { return "stopped" }
        if diskState.isFull { return "no space left on the device, or its files cannot be written" }
        if header.position.index <= machine.core.committed {
            return "entry \(header.position.index) is already committed on the receiver"
        }
        guard let free = FileOperations.freeBytes(directory.member) else { return nil }
        let fits = header.bytes <= UInt64(max(0, free - SpaceBudget.headroomBytes))
        return fits ? nil : "no space left on the device for \(header.bytes >> 20) MiB"
    }

    /// Admits an incoming snapshot, or returns the reason to reject it.
    func admit(_ header: SnapshotHeader, from member: MemberID) -> String? {
        if let reason = rejectionReason(of: header) { return reason }
        metrics.recordSnapshotReceiveStart(from: member, at: WallClock.monotonic)
        return nil
    }

    func verifySnapshot(_ header: SnapshotHeader, _ from: MemberID, _ path: String, _ reply: @escaping (String?) -> Void) {
        let box = NIOLoopBound((service: self, reply: reply), eventLoop: loop)
        let (cluster, loop, configuration) = (identity.cluster, loop, configuration)
        WorkerThread(name: "verify") {
            let verified = Result { () throws(StorageError) in
                try SnapshotFile.verify(path, cluster: cluster) { configuration.rejectionReason(ofClusterVersion: $0) }
            }
            loop.execute {
                let (service, reply) = box.value
                service.performUpdate { service.finishReceivingSnapshot(header, from, path, verified, reply) }
            }
        }.detach()
    }

    private func finishReceivingSnapshot(
        _ header: SnapshotHeader, _ from: MemberID, _ path: String, _ verified: Result<SnapshotManifest, StorageError>,
        _ reply: @escaping (String?) -> Void
    ) {
        let rejection: String?
        switch verified {
        case _ where diskState.isStopping: rejection = "stopped"
        case .success(let manifest) where manifest.position == header.position && manifest.stateHash == header.stateHash:
            rejection = nil
            snapshots.offer(IncomingSnapshot(path: path, manifest: manifest))
            step(.snapshotReceived(from: from, term: header.term, manifest.position, manifest.configuration))
        case .success: rejection = "the snapshot does not match its header"
        case .failure(let error):
            rejection = "\(error)"
            logEvent(.snapshotFailed("from \(from): \(error)"))
        }
        metrics.recordSnapshotReceived(from: from, at: WallClock.monotonic, succeeded: rejection == nil)
        if rejection != nil, !diskState.isStopping { removeTransfer(path) }
        deferCallback(.other { reply(rejection) })
    }

    func install(_ position: LogPosition) {
        guard let incoming = snapshots.takeOffer(position) else {
            fail(.failed("cannot install the snapshot at index \(position.index): it was not received"))
        }
        metrics.counters.isInstalling = true
        logEvent(.snapshotInstalling(position.index))
        pipeline.install(position.index)
        threads?.log.submit(.install(incoming))
    }
}
