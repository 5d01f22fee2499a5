import ClientAPI
import Glibc
import HTTPTransport
import Logging
import Members
import NIOCore
import OperatorText
import Recovery
import Repair
import ReplicaCore
import ReplicaRuntime
import StateStore
import StorageFiles

/// A member from the moment at which its files exist: it opens them, serves its peers and then its clients, and ends
/// when it is removed.
///
/// `@unchecked Sendable`: the main thread calls `openAndServe`; the variables are accessed only on the event loop.
final class RunningMember: @unchecked Sendable {
    /// The facts about a member's files that only the step which made them knows.
    struct Files {
        /// Whether this process has created the log, so that there is nothing to heal.
        var isNew = false
        /// The members to connect to while the log is empty.
        var joinPeers: [Member] = []
        /// Nil unless the member was imported from etcd.
        var importVote: ImportVote?
        /// Nil unless it is one of several restored members.
        var restoreVote: RestoreVote?
    }

    private let context: ServerContext
    private let ports: ServerPorts
    private(set) var replica: ReplicaService?
    /// Nil without `--auto-join`.
    private var joinEndpoint: JoinEndpoint?
    /// The two conditions for admitting clients.
    private var isPublished = false
    private var isEstablished = false
    /// Runs from the start of a healing until the member is ready.
    private var healingReports: RepeatedTask?

    private var configuration: ServerConfiguration { context.configuration }
    private var directory: DataDirectory { context.directory }
    private var loop: any EventLoop { context.loop }
    private var listed: InitialMembers { InitialMembers(configuration) }

    init(_ context: ServerContext, _ ports: ServerPorts) {
        self.context = context
        self.ports = ports
    }

    /// Returns once the cluster is established. Clients are admitted when the member is published too.
    func openAndServe(_ files: Files) throws {
        let rootPassword = try RootPassword.read(configuration, for: directory, cost: context.api.bcryptCost)
        let stage = try resolveStage()
        CacheScale.fit(budgetBytes: configuration.memory.budgetBytes)
        let service = try files.isNew ? open(files) : openHealing(files)
        try rootPassword?.enforce(on: service, using: context.peerClient)
        try servePeers(service, stage: stage, files)
        do { try EtcdMarker.create(in: directory.member) } catch {
            Logger(label: "embed").warning("\(error); the next start tries again")
        }
        if stage != .established { try completeBootstrap(service) }
        loop.execute {
            self.isEstablished = true
            self.serveIfReady()
        }
    }

    // MARK: Opening

    /// Returns the stage in which the member starts. `--force-new-cluster` ends a bootstrap.
    private func resolveStage() throws -> BootstrapStage {
        if directory.isForceDue(configuration.forceNewCluster) { try BootstrapStage.established.record(in: directory) }
        let stage = BootstrapStage(of: directory)
        guard stage == .established || configuration.joinsAutomatically && listed.peerURLs[configuration.name] != nil
        else {
            throw StartupError.fatal(
                "the cluster of \(directory.path) is still being bootstrapped. Start with --auto-join and an --initial-cluster that "
                    + "names all members, or with --force-new-cluster to make it a cluster of this member alone")
        }
        return stage
    }

    private func open(_ files: Files) throws(StorageError) -> ReplicaService {
        var settings = configuration.replica
        settings.joinPeers = files.joinPeers
        let log = ReplicaLog()
        return try BallastFile.retryingIfDiskFull(in: directory) { () throws(StorageError) in
            try ReplicaService.open(
                directory, settings, isNew: files.isNew, history: configuration.history, on: loop,
                peerTLS: context.certificates?.peers ?? .system, peerLimits: configuration.peerLimits,
                scrubber: context.scrubber, importID: files.importVote?.source?.importID ?? 0,
                logEvent: { log.write($0) }, logPeerEvent: { log.write($0) },
                fail: { self.context.healingRestart.fail($0) },
                onStart: {
                    self.replica = $0
                    self.context.lifecycleLog.opened(member: $0.status.memberID)
                }, onRemoved: { self.handleRemoval() }, onPublished: { self.handlePublished() })
        }
    }

    private func openHealing(_ files: Files) throws -> ReplicaService {
        func openRepairingLog() throws(StorageError) -> ReplicaService {
            guard configuration.healsAutomatically else { return try open(files) }
            return try LogRepair(directory).repairing(
                { () throws(StorageError) in try open(files) }, maxV2Events: configuration.replica.maxV2Events
            ) { Logger(label: "healing").warning("\($0)") }
        }
        let healer = Healer(directory: directory, configuration: configuration, client: context.peerClient) { [self] in
            try ports.peers.enter { [self] in
                ports.clients.onEach { $0.router.beginHealing() }
                healingReports = healingReports ?? Watchdog.reportHealing(context.environment, on: loop)
                // Another member that heals must not wait for this one.
                return .unavailable
            }
        }
        return try healer.healing(openRepairingLog)
    }

    private func servePeers(_ service: ReplicaService, stage: BootstrapStage, _ files: Files) throws {
        try ports.peers.enter { [self] in
            let peers = PeerHandler(configuration: context.api) {
                PeerPortInfo(service.status, members: service.members)
            }
            peers.snapshots = HealingSnapshotEndpoint(service)
            var handler: any HTTPResponder = files.importVote.map { $0.makeHandler(next: peers) } ?? peers
            if let vote = files.restoreVote { handler = RestoreEndpoint(vote, replica: service, next: handler) }
            if configuration.joinsAutomatically {
                joinEndpoint = JoinEndpoint(
                    service, listed: listed, stage: stage, client: context.peerClient, next: handler)
                joinEndpoint?.ifEmpty = JoinFlags(configuration)
                RemovalInquiry(service, listed: listed, client: context.peerClient).scheduleRound()
            }
            try ports.clients.attach(service)
            return .serving(joinEndpoint ?? handler, raft: service.peerLinks?.secondaryProtocol)
        }
    }

    // MARK: Bootstrap and removal

    /// Blocks until the cluster is established. If the member gives it up, the process restarts.
    private func completeBootstrap(_ service: ReplicaService) throws {
        var bootstrap = AutoBootstrap(listed: listed, timeout: .milliseconds(configuration.requestTimeoutMilliseconds))
        bootstrap.awaitsUpload = configuration.history.restoresAutomatically
        let reason = try bootstrap.run(service, in: directory, using: context.peerClient) { stage in
            try loop.submit { self.joinEndpoint?.stage = stage }.wait()
        }
        guard let reason else { return }
        let member = try loop.submit { service.status.memberID }.wait()
        let obstacle = restartEmpty(formerly: member, because: "the cluster has admitted no client, and \(reason)")
        throw StartupError.fatal("this member cannot start again by itself: \(obstacle); restart it")
    }

    /// Restarts the process, which then sets the member's files aside (`ServerStartup`).
    ///
    /// - Returns: Only if there is no restart, with the reason.
    private func restartEmpty(formerly member: UInt64, because reason: String) -> String {
        Logger(label: "auto-join").warning(
            "\(reason); this member sets its files aside, and starts again as an empty one")
        return context.process.execute(setting: ProcessRestart.setAsideVariable, to: MemberIdentity.text(member))
    }

    /// Stops after the cluster has removed this member, which may then return with `--auto-join`. Called on the event
    /// loop.
    private func handleRemoval() {
        guard let replica else { preconditionFailure("the member was removed before its replica started") }
        let status = replica.status
        ports.peers.drain()
        ports.clients.onEach { part in for listener in part.listeners { listener.drain() } }
        replica.stop { [self] in
            loop.makeFutureWithTask { [self] in
                // This member may have served the request to remove it.
                try? await ports.clients.flush().get()
                guard configuration.joinsAutomatically else { return false }
                let removed = RemovedMember(listed: listed, cluster: status.clusterID, id: status.memberID)
                return try await removed.mayReturn(using: context.peerClient)
            }.whenComplete { [self] result in
                if case .success(true) = result {
                    let reason = "an empty member has replaced this one, and is gone"
                    let obstacle = restartEmpty(formerly: status.memberID, because: reason)
                    ServerLifecycle.die("this member cannot start again by itself: \(obstacle); restart it")
                }
                exitAfterRemoval()
            }
        }
    }

    /// The status is 0, so that a supervisor does not restart the member.
    private func exitAfterRemoval() -> Never {
        // Nobody can enter a container whose process has ended.
        let isPod = configuration.joinsAutomatically && context.environment["KUBERNETES_SERVICE_HOST"] != nil
        let next = isPod ? NextStep.deleteClaim(ofPod: configuration.name) : .moveAside(directory)
        Logger(label: "etcdserver").error("\(next.appended(to: "this member stops"))")
        context.notifySystemd("STOPPING=1")
        ProcessLog.flush()
        _exit(0)
    }

    // MARK: Admitting clients

    /// Called on the event loop.
    private func handlePublished() {
        // The other lines are etcd's, which name a member only by its ID.
        let names = (replica?.members ?? []).filter { !$0.name.isEmpty }.map {
            "\(MemberIdentity.text($0.id)) is \(SafeText.escaped($0.name.utf8))"
        }
        if !names.isEmpty { Logger(label: "etcdserver").info("member \(names.joined(separator: ", "))") }
        replica?.warnIfAlone(configuration)
        if configuration.joinsAutomatically {
            replica?.warnOfMembers(missingFrom: listed)
            replica?.promoteSelf()
        }
        isPublished = true
        serveIfReady()
    }

    /// Starts serving clients once the member is published and its cluster is established. Called on the event loop.
    private func serveIfReady() {
        guard isPublished, isEstablished else { return }
        guard let replica else { preconditionFailure("the member was published before its replica started") }
        replica.warnIfOpen(despite: configuration)
        if configuration.history.restoresAutomatically {
            RestoreForecaster(configuration, replica, endpoint: joinEndpoint, client: context.peerClient).run()
        }
        do throws(StorageError) {
            try ports.clients.startServing(replica).whenComplete { [self] _ in
                healingReports?.cancel()
                context.lifecycleLog.ready()
                context.notifyReady()
            }
        } catch {
            ServerLifecycle.die(error.description)
        }
    }
}
