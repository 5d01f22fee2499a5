import Auth
import Codec
import Raft
import ReplicaCore
import Replication
import StorageFiles
import V2Store
import Workers

/// Passes the replica's requests to its workers, as the server's `WorkerQueues` does.
final class SimulatedQueues: LogQueue, StateQueue {
    private let loop: SimulatedLoop
    private let host: SimulatedWorkerHost
    private var digestRequests = 0

    private var world: World { loop.world }
    /// Nil once the process has ended.
    private var member: SimulatedMember? { world.running(loop.process) }

    init(_ loop: SimulatedLoop, _ host: SimulatedWorkerHost) {
        self.loop = loop
        self.host = host
    }

    // MARK: The log

    func persist(_ request: PersistRequest) { member?.logWriter.submit(.persist(request)) }
    func read(after: Index, upTo: Index) { member?.logWriter.requestRead(after: after, upTo: upTo) }
    func recordCommitIndex(_ index: Index) { member?.logWriter.recordCommitIndex(committed: index) }
    func migrate(to format: Int) { member?.logWriter.requestMigration(to: format) }
    func sampleLogDisk() -> DiskSample { host.logThread.sampleDisk() }

    func compact(upTo index: Index) {
        if let durable = member?.stateWriter.durable.index, index > durable {
            world.checks.report(
                "log compaction", "\(loop.id) compacts up to \(index), but its state is durable only up to \(durable)")
        }
        member?.logWriter.requestCompaction(upTo: index)
    }

    func install(_ snapshot: SnapshotCopy) {
        guard let manifest = member?.files.takeVerified(snapshot.path) else {
            return world.checks.report(
                "snapshots", "\(loop.id) was asked to install \(snapshot.path), which it does not have")
        }
        member?.logWriter.submit(.install(IncomingSnapshot(path: snapshot.path, manifest: manifest)))
    }

    func fetch(_ message: Message) {
        guard case .append(_, let entries, _) = message.body else { return }
        loop.run(after: loop.random.skewed(50...5_000)) { [self] (member) throws(StorageError) in
            let payloads = try member.logReader.payloads(of: entries[...], bytes: 1 << 20)
            if payloads == nil { world.count("failed fetches") }
            loop.post(.fetched(message, payloads))
        }
    }

    // MARK: The state

    var isBacklogged: Bool { member?.applyWorker.isBacklogged ?? true }
    var pendingBytesAllowed: Int { member?.applyWorker.pendingBytesAllowed ?? .max }
    var storeBytes: (total: UInt64, inUse: UInt64) { (0, 0) }

    func apply(_ entries: [LogEntry]) { member?.applyWorker.submit(.entries(entries)) }
    func setFlushStall(_ reason: Unavailable?) { member?.flushWorker.setStall(reason) }
    func sampleStateDisk() -> DiskSample { host.flushThread.sampleDisk() }

    func allowFlush(upTo index: Index) {
        member?.flushWorker.allowFlush(upTo: world.settings.plantedBug == .flushAheadOfLog ? Index(.max) : index)
    }

    func read(_ request: V2Read) -> any Cancellable {
        let listing = V2Listing(request, deadline: .max)
        ask(.read(listing))
        return listing.cancellation
    }

    func watch(_ lookup: V2WatchLookup) -> any Cancellable {
        let scan = V2WatchScan(lookup)
        ask(.watch(scan))
        return scan.cancellation
    }

    func unwatch(_ path: TreePath) { ask(.unwatch(path)) }
    func readRevisions(_ query: CatchUpQuery) { ask(.readRevisions([.revisions(query)])) }
    func stopLoadingPrevious() { ask(.stopLoadingPrevious) }
    func readLeaseKeys(_ query: LeaseKeyQuery) { ask(.leaseKeys(query)) }
    func findExpirySlice(upTo time: Int64) { member?.applyWorker.submit(.expiry(time)) }
    func flushState() { ask(.flush) }
    func free(_ value: any Sendable) {}

    /// Skips requests to keep long runs fast: members compare their states twice a second, and every 4 s in a quiet
    /// period.
    func computeDigests() {
        digestRequests += 1
        guard digestRequests % (world.isQuiet && !world.isCalm ? 16 : 2) == 0 else { return }
        ask(.digests)
    }

    func makeDurable(upTo index: Index) {
        member?.applyWorker.submit(.flushEarly)
        member?.flushWorker.submit(.makeDurable(upTo: index))
    }

    /// A hold may always come too late, so the watchers must be correct without it.
    func holdRevision(_ revision: Int64) {}
    func releaseRevision(_ revision: Int64) {}
    /// The host requests vacuums at random.
    func vacuum(awaitsCompaction: Bool, completion: @escaping (Unavailable?) -> Void) {
        loop.execute { completion(nil) }
    }

    private func ask(_ query: StateQuery) { member?.applyWorker.submit(.query(query)) }
}
