import History
import HistoryStore
import NIOCore
import PeerTransport
import Raft
import ReplicaCore
import StateTransfer
import StorageFiles
import TLS

/// Runs a `Replica` on an event loop with real threads, files and sockets. The client APIs reach it through a `link`.
///
/// `@unchecked Sendable`: mutable state is accessed only on `loop`; threads reach it through `LoopMailbox`.
package final class ReplicaService: @unchecked Sendable {
    package let loop: any EventLoop
    let replica: Replica
    let files: DirectoryFiles
    let queues: WorkerQueues
    let network: PeerConnections
    /// Tells a backup of the directory whether the member has a leader.
    let signal: FlushSignal
    /// Nil until the first connection loop is linked.
    private var links: ReplicaLinks?
    /// See `ArchiverStatus.flagsOutlook`.
    package var flagsOutlook: FlagsOutlook?

    private init(
        loop: any EventLoop, replica: Replica, files: DirectoryFiles, queues: WorkerQueues, network: PeerConnections
    ) {
        self.loop = loop
        self.replica = replica
        self.files = files
        self.queues = queues
        self.network = network
        signal = FlushSignal(files.directory)
        signal.hasNoLeader = true
    }

    /// Opens and checks a data directory that has a Raft log, and starts the replica on `loop`.
    ///
    /// - Parameters:
    ///   - isNew: Whether this process has created that log.
    ///   - peerTLS: The TLS policy for `https` peer URLs.
    ///   - importID: See `PeerIdentity.importID`.
    ///   - logEvent: Receives events for the server log, on any thread.
    ///   - fail: Called on a fatal storage error or corruption. Must end the process.
    ///   - onStart: Called on the loop just before the replica starts, and therefore before `onRemoved` and
    ///     `onPublished`.
    ///   - onRemoved: Called on the loop when the cluster has removed this member. Must end the process.
    ///   - onPublished: Called on the loop when this member has caught up and its name and URLs are applied, so that it
    ///     can serve clients.
    package static func open(
        _ directory: DataDirectory, _ configuration: ReplicaConfiguration, isNew: Bool = false,
        history: HistorySettings = .off,
        on loop: any EventLoop, peerTLS: TLSPolicy = .system, peerLimits: PeerLimits = PeerLimits(),
        scrubber: Scrubber? = nil,
        importID: UInt64 = 0, logEvent: @escaping @Sendable (ReplicaLogEvent) -> Void,
        logPeerEvent: @escaping @Sendable (PeerLogEvent) -> Void = { _ in },
        fail: @escaping @Sendable (StorageError) -> Never,
        onStart: @escaping @Sendable (ReplicaService) -> Void = { _ in },
        onRemoved: @escaping @Sendable () -> Void = {},
        onPublished: @escaping @Sendable () -> Void
    ) throws(StorageError) -> ReplicaService {
        let fileLock = StateFileLock()
        let opened = try OpenedMember(
            directory, configuration, isNew: isNew, history: history, fileLock: fileLock, logEvent: logEvent)
        try fileLock.track(directory.stateDatabase)
        let scrubber = scrubber ?? Scrubber(directory, interval: 0) { _ in }
        let identity = opened.stores.log.identity
        let files = DirectoryFiles(
            directory, identity, fileLock: fileLock, archiveWorker: opened.archiveWorker, loop: loop,
            logEvent: logEvent, fail: fail)
        let queues = WorkerQueues(loop: loop, files: files, requestTimeout: configuration.requestTimeoutNanoseconds)
        let network = PeerConnections(of: identity.member, addresses: PeerAddressRecorder(directory))
        let host = ReplicaHost(
            run: .random(in: .min ... .max), timers: LoopTimers(loop), log: queues, state: queues, files: files,
            network: network,
            logEvent: logEvent,
            fail: { fail(.failed($0)) }, onRemoved: onRemoved)
        let replica = Replica(configuration, opened.stored, host: host)
        let service = ReplicaService(loop: loop, replica: replica, files: files, queues: queues, network: network)
        let peerIdentity = PeerIdentity(
            cluster: identity.cluster, member: identity.member, program: configuration.program, importID: importID)
        let mailbox = try LoopMailbox(loop: loop) { [weak service] in
            service?.onLoop.receive($0)
        } forward: { [weak service] in
            service?.links?.forward($0)
        }
        let environment = WorkerEnvironment(
            path: directory.path, maxV2Events: configuration.maxV2Events, fileLock: fileLock, mailbox: mailbox,
            logEvent: logEvent, fail: fail)
        loop.execute { [service] in
            onStart(service)
            service.files.onSuspicion = { [weak service] in service?.suspect(because: $0) }
            opened.archiveWorker?.onCorruption { [weak service] error in
                loop.execute { [service] in service?.files.handle(error) }
            }
            let quota = configuration.quotaBytes > 0 ? Int(clamping: configuration.quotaBytes) : nil
            let threads = ReplicaThreads(opened, scrubber: scrubber, history: history, quotaBytes: quota, environment)
            service.queues.threads = threads
            service.files.threads = threads
            service.network.start(
                service.replica, peerIdentity, transferDirectory: service.files.directory.transfer, limits: peerLimits,
                tls: peerTLS, loop: loop,
                logEvent: logPeerEvent)
            service.replica.start(onPublished: onPublished)
        }
        return service
    }

    /// Creates the archive directory ahead of `open`, so that an unusable one is found before the data directory is
    /// changed.
    package static func prepareArchive(at path: String) throws(StorageError) {
        try ArchiveWorker.prepare(archive: path)
    }

    /// Transfers the leadership if possible, fails all pending requests, then lets the threads write their remaining
    /// work and joins them. `done` is called on the loop.
    package func stop(_ done: @escaping @Sendable () -> Void) {
        onLoop.leadership.handOver { [self] in if replica.stop() { queues.stop(done) } else { done() } }
    }

    /// Connects a connection loop, which makes a `ReplicaProxy` of the result. Called on the replica's loop, after its
    /// start.
    package func link(to connectionLoop: any EventLoop) throws(StorageError) -> ReplicaLink {
        loop.preconditionInEventLoop()
        if let links { return try links.add(connectionLoop) }
        links = try ReplicaLinks(self)
        return try link(to: connectionLoop)
    }

    /// Shows the present state to the connection loops, without waiting for the end of the tick.
    package func publishView() {
        loop.preconditionInEventLoop()
        links?.publish()
    }

    /// The replica, after a check in unoptimized builds that the caller is on the event loop.
    var onLoop: Replica {
        loop.assertInEventLoop()
        return replica
    }

    /// Prepares a snapshot for a member that is healing. The caller asks for one at a time, and closes its source.
    ///
    /// The log is not pinned for it. If the download outlasts the retained entries, Raft sends the member another
    /// snapshot.
    package func makeHealingSnapshot(completion: @escaping (Result<OutgoingSnapshot, CopyFailure>) -> Void)
        -> any Cancellable
    {
        // The replica numbers its own copies from 1.
        files.makeSnapshot(number: 0, completion: completion)
    }

    /// Makes the member check its state, because a copy of it has proved to be corrupt. Called on the loop.
    package func suspect(because reason: String) { onLoop.quarantine.suspect(because: reason) }

    /// Whether this member has applied the removal of another.
    package func hasRemoved(_ member: UInt64) -> Bool { onLoop.membership.hasRemoved(MemberID(member)) }

    /// Stops this member, because its cluster has removed it; see `onRemoved`. Called on the loop.
    package func handleRemoval() { onLoop.membership.handleRemoval() }

    package var status: ReplicaStatus { onLoop.statistics.status }
    package var memberChanges: MemberChanges { onLoop.memberChanges }
    package var accounts: Accounts { onLoop.accounts }
    package var reads: Reads { onLoop.reads }
    package var hasPeers: Bool { onLoop.node.hasPeers }
    package func isConnected(to member: UInt64) -> Bool { network.isConnected(MemberID(member)) }
    package var isQuarantined: Bool { onLoop.quarantine.isActive }
    package var members: [MemberRecord] { onLoop.membership.records }

    var statistics: ReplicaStatistics {
        let threads = queues.threads
        let pinned = (
            log: threads?.log.readerGuard.pinnedBytes ?? 0, tree: threads?.flushWorker.readerGuard.pinnedBytes ?? 0
        )
        var counters = replica.statistics.counters(pinnedWALBytes: pinned)
        links?.readCounts.withLockedValue { reads in
            counters.mvcc.ranges += reads.ranges
            counters.mvcc.transactions += reads.transactions
        }
        counters.mvcc.compactedRows = threads?.flushWorker.compactionReport.deletedRows ?? 0
        let survey = files.survey.latest
        counters.hasCorruptFiles = survey.hasCorruptFiles
        counters.volumes = survey.volumes
        return ReplicaStatistics(
            counters: counters, store: replica.statistics.store, peers: network.records, followers: network.followers,
            appendCounts: network.appendCounts, archiver: archiverStatus)
    }

    /// Whether `--archive-remote` has received a base snapshot from this member, and the records of its timeline.
    package var hasUploadedBase: Bool {
        archiverStatus.remote.map { $0.baseIndex > 0 && $0.hasTimelineRecord } ?? false
    }

    private var archiverStatus: ArchiverStatus {
        var status = files.archiveWorker?.status ?? ArchiverStatus()
        status.backupTime = [status.backupTime, files.backupTime].compactMap { $0 }.max()
        status.flagsOutlook = flagsOutlook
        return status
    }

    /// Nil until the replica starts.
    package var peerLinks: PeerLinks? { network.links }
    package var isSingleVoter: Bool { replica.node.isSingleVoter }
}
