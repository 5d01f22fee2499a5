import APICommon
import Background
import ClientAPI
import Codec
import Discovery
import GRPCTransport
import Glibc
import GoCompat
import HTTPTransport
import HistoryStore
import Logging
import Members
import NIOCore
import NIOPosix
import OperatorText
import PeerTransport
import Platform
import Proxy
import Raft
import RaftLog
import Recovery
import Repair
import ReplicaCore
import ReplicaRuntime
import StateStore
import StateTransfer
import StorageFiles
import Synchronization
import TLS
import V3API

/// Starts the server's components in order and stops them in reverse order.
///
/// `@unchecked Sendable`: the main thread calls `start` and then `stop`; state that belongs to the event loop is
/// accessed only there.
final class ServerLifecycle: @unchecked Sendable {
    let configuration: ServerConfiguration
    private let environment: [String: String]
    private let isReady = Atomic<Bool>(false)
    private let embed = Logger(label: "embed")
    private var lifecycleLog: LifecycleLog { LifecycleLog(configuration: configuration) }
    private let loopTurns = LoopTurns()
    private let group: MultiThreadedEventLoopGroup
    let loop: any EventLoop
    /// Nil until the ports are bound.
    private var clients: ClientLoops?
    /// Accessed on the event loop.
    private var peerListener: Listener?
    /// The handler of the peer port, which exists before the replica does. Accessed on the event loop.
    private lazy var peerGate = ReadyGate(loop: loop, timeoutMilliseconds: configuration.requestTimeoutMilliseconds)
    /// Accessed on the event loop.
    private var replica: ReplicaService?
    /// The maximum number of concurrent client connections.
    private var maxClientConnections = 0
    private let directory: DataDirectory
    /// The initial members, when they come from discovery instead of `--initial-cluster`.
    private var discovered: DiscoveredCluster?
    private(set) var certificates: Certificates?
    private var jwtProvider: JWTProvider?
    private let process: ProcessRestart
    private let restart: HealingRestart
    /// Nil without `--auto-join`. Accessed on the event loop.
    private var joinEndpoint: JoinEndpoint?
    /// The two conditions for admitting clients. Accessed on the event loop.
    private var isPublished = false
    private var isEstablished = false
    private let scrubber: Scrubber
    /// Runs from the start of a healing until the member is ready. Accessed on the event loop.
    private var healingReports: RepeatedTask?

    init(_ configuration: ServerConfiguration, arguments: [String], environment: [String: String]) {
        self.configuration = configuration
        self.environment = environment
        group = MultiThreadedEventLoopGroup(numberOfThreads: 1, metricsDelegate: loopTurns)
        loop = group.next()
        loop.execute { WorkerThread.reportStackOverflows() }
        loop.execute { [loopTurns] in loopTurns.measureCurrentLoop(as: "replica") }
        directory = DataDirectory(path: configuration.dataDirectory)
        process = ProcessRestart(arguments: arguments, environment: environment)
        restart = HealingRestart(configuration, process: process, environment: environment)
        scrubber = Scrubber(directory, interval: configuration.scrubIntervalNanoseconds) {
            Logger(label: "storage").error("\($0)")
        }
    }

    private func notifySystemd(_ text: String) {
        SystemNotification.send(text, socketPath: environment["NOTIFY_SOCKET"])
    }

    /// Returns once the ports are bound and the data directory is open. Clients are served only after the member is
    /// published.
    ///
    /// With `--auto-join`, it also waits until the cluster is established.
    func start() {
        lifecycleLog.starting(isInitialised: directory.isInitialised)
        if configuration.locksMemory { MemoryLock.lock() }
        do {
            try directory.requireSupportedFormat()
            if configuration.history.archiveRemote != nil {
                do throws(StorageError) { try Rclone.locate() } catch { throw StartupError.fatal(error.description) }
            }
            if configuration.joinsAutomatically, let member = environment[ProcessRestart.setAsideVariable] {
                let path = try directory.setAside(as: member)
                Logger(label: "auto-join").warning(
                    "moved the files of member \(member) to \(path); remove that when convenient")
            }
            jwtProvider = try configuration.tokens.makeProvider()
            let certificates = try Certificates(configuration)
            self.certificates = certificates
            let clients = try bindAll(certificates)
            certificates.startPolling()
            if configuration.isProxy { return try becomeProxy(clients, of: proxyPeerURLs()) }
            let imported = try configuration.openImport(in: directory).map { files in
                ImportElection(
                    files: files, client: peerClient, configuration: configuration, serve: { self.peerGate.open($0) },
                    listen: { self.peerListener?.secondaryProtocol = $0 })
            }
            if !directory.isInitialised, imported == nil {
                // Discover before writing anything: a process that falls back to a proxy must not leave a member
                // directory behind.
                do {
                    try discover()
                } catch DiscoveryError.clusterIsFull(let initialMembers) where configuration.discovery.fallsBackToProxy
                {
                    Logger(label: "etcdmain").notice("discovery cluster full, falling back to proxy")
                    try loop.submit { self.peerListener.take()?.close() }.wait()
                    return try becomeProxy(clients, of: ServerConfiguration.cluster(of: initialMembers).peerURLs)
                }
            }
            // Only a new member is rejected, to catch a wrong flag. For an existing one, the archiver reports the
            // failure.
            if !directory.isInitialised, imported == nil, let archive = configuration.history.archiveDirectory,
                !archive.hasPrefix(configuration.dataDirectory + "/")
            {
                try ReplicaService.prepareArchive(at: archive)
            }
            try imported?.takeOver()
            for stray in try directory.openForServing(walDirectory: configuration.walDirectory) {
                Logger(label: "etcdserver").warning(
                    "found invalid file/dir \(stray) under data dir \(configuration.dataDirectory) (Ignore this if you are upgrading etcd)"
                )
            }
            if let old = directory.previousLogDirectory {
                embed.notice("moved the Raft log from \(old) to \(directory.logDirectory)")
            }
            try openReplica(clients, imported)
        } catch let failure as StartupError {
            ServerLifecycle.die(
                failure.reason, further: discovered?.wasRegistered == true ? configuration.alreadyRegisteredEvents : [])
        } catch let failure as DiscoveryError {
            ServerLifecycle.die(configuration.logEvents(of: failure))
        } catch let failure as StorageError {
            ServerLifecycle.die(NextStep.describe(failure, in: directory))
        } catch is CancellationError {
            // A shutdown signal arrived during startup.
        } catch {
            ServerLifecycle.die("\(error)")
        }
    }

    private func discover() throws {
        guard discovered == nil else { return }
        discovered = try configuration.discoverCluster(using: peerClient)
    }

    private var peerClient: PeerClient {
        PeerClient(
            loop: loop, tls: certificates?.peers ?? .system, localAddress: configuration.peerLimits.localAddress,
            electionMilliseconds: configuration.electionMilliseconds
        ) {
            Signals.isShutdownPending
        }
    }

    // MARK: Ports

    /// A proxy forwards on one loop, and it is too late to drop the others when discovery falls back to one.
    private var connectionLoopCount: Int {
        let mayFallBack =
            configuration.discovery.token != nil && configuration.discovery.fallsBackToProxy && !directory.isInitialised
        if configuration.isProxy || mayFallBack { return 1 }
        return configuration.ioThreads ?? UsableCores(read: HostEnvironment.live.readText).defaultIOThreads
    }

    private func bindAll(_ certificates: Certificates) throws -> ClientLoops {
        let loopCount = connectionLoopCount
        let clients = try ClientLoops(count: loopCount, replicaLoop: loop, api: api, memory: configuration.memory)
        self.clients = clients
        if loopCount > 1 { embed.info("serving client connections on \(loopCount) threads (--io-threads)") }
        var limit = HostEnvironment.live.fileDescriptorLimit()
        limit -= min(limit, UInt64(loopCount * ClientLoops.descriptorsPerLoop))
        let descriptors =
            configuration.isProxy ? FileDescriptorBudget.forProxy(limit: limit) : FileDescriptorBudget(limit: limit)
        if !configuration.isProxy, !configuration.listenPeerURLs.isEmpty {
            var limits = limits(maxConnections: descriptors.peers)
            limits.handshakeTimeoutSeconds = max(
                limits.handshakeTimeoutSeconds, configuration.peerLimits.handshakeTimeoutSeconds)
            let listener = try loop.submit { [loop, limits, memory = configuration.memory] in
                let listener = Listener(
                    responder: self.peerGate, limits: limits, loop: loop,
                    budget: MemoryBudget(maxBytes: memory.peerBytes))
                listener.logRejectedHandshakes(endpoint: "peer")
                listener.secondaryProtocol = PeerLinks.unavailable
                self.peerListener = listener
                return NIOLoopBound(listener, eventLoop: loop)
            }.wait()
            try bind(listener, to: configuration.listenPeerURLs, certificates.peers, isPeerPort: true)
        }
        let log = embed
        let maxClientConnections = min(configuration.httpLimits.maxConnections, descriptors.clients)
        self.maxClientConnections = maxClientConnections
        if maxClientConnections < configuration.httpLimits.maxConnections {
            embed.notice(
                "client connections are limited to \(maxClientConnections) by the file descriptor limit; the rest is reserved for peers and files"
            )
        }
        // A proxy serves only HTTP anyway.
        let httpURLs = configuration.isProxy ? [] : configuration.httpOnlyURLs
        let httpConnections = httpURLs.isEmpty ? 0 : max(1, maxClientConnections / 2)
        try bind(
            clients, to: configuration.listenClientURLs.dropLast(httpURLs.count),
            limits(maxConnections: max(1, maxClientConnections - httpConnections), servesV3: true)
        ) { router in
            httpURLs.isEmpty ? router as any HTTPResponder : PortHandler.grpcOnly(router)
        } configure: { [calls = configuration.grpcLimits] listener, part in
            part.router.listener = listener
            let server = GRPCServer(
                responder: part.router.grpc, limits: calls, loop: part.loop, isServing: false, budget: part.budget)
            listener.secondaryProtocol = server.secondaryProtocol
            part.router.grpc.server = server
            part.grpcServer = server
            listener.onConnectionLimitReached = {
                log.warning(
                    """
                    reached the limit of \(maxClientConnections) client connections; a new one replaces an idle one without \
                    an identity, or is rejected; raise --max-connections and the file descriptor limit
                    """)
            }
        }
        try bind(clients, to: httpURLs, limits(maxConnections: httpConnections, servesV3: true), responder: { $0 })
        var metricsLimits = limits(maxConnections: descriptors.metrics)
        metricsLimits.isMetricsPort = true
        // A head is decoded in one piece on a loop of the client port, and this port may need no certificate.
        metricsLimits.maxHeadBytes = min(metricsLimits.maxHeadBytes, 16 << 10)
        try bind(
            clients, to: configuration.listenMetricsURLs, metricsLimits,
            budget: MemoryBudget(maxBytes: configuration.memory.metricsBytes),
            responder: { PortHandler($0.respondOnMetricsPort) })
        return clients
    }

    private func limits(maxConnections: Int, servesV3: Bool = false) -> HTTPServerLimits {
        var limits = configuration.httpLimits
        limits.maxConnections = maxConnections
        let v3 = api.v3
        if servesV3 { limits.largerBodies = (Array("/v3".utf8), v3.maxJSONBytes) }
        return limits
    }

    /// Serves `urls` with a listener on each of the loops.
    ///
    /// - Parameters:
    ///   - budget: Nil for the client memory.
    ///   - configure: Called before the listener accepts connections. Runs on its loop, as does `responder`.
    private func bind(
        _ clients: ClientLoops, to urls: [EndpointURL], _ limits: HTTPServerLimits, budget: MemoryBudget? = nil,
        responder: @escaping @Sendable (ClientRouter) -> any HTTPResponder,
        configure: @escaping @Sendable (Listener, ClientLoops.Part) -> Void = { _, _ in }
    ) throws {
        guard !urls.isEmpty else { return }
        let group = ListenerGroup(loops: clients.group)
        let listeners = try clients.parts.map { bound in
            try bound.eventLoop.submit {
                let part = bound.value
                let listener = Listener(
                    responder: responder(part.router), limits: limits, loop: part.loop, budget: budget ?? part.budget)
                listener.join(group)
                listener.logRejectedHandshakes(endpoint: "client")
                configure(listener, part)
                part.listeners.append(listener)
                return NIOLoopBound(listener, eventLoop: part.loop)
            }.wait()
        }
        try bind(listeners[0], to: urls, certificates?.clients, isPeerPort: false)
    }

    private func bind(
        _ listener: NIOLoopBound<Listener>, to urls: [EndpointURL], _ policy: TLSPolicy?, isPeerPort: Bool
    ) throws {
        for (url, urls) in groupByAddress(urls) {
            do {
                let security = certificates?.security(of: urls, policy) ?? .plaintext
                _ = try listener.eventLoop.flatSubmit { listener.value.bind(url.address, security) }.wait()
            } catch {
                let reason = (error as? IOError).map { FileOperations.errorText($0.errnoCode) } ?? "\(error)"
                let message = "listen \(url.scheme.isSocketFile ? "unix" : "tcp") \(url.hostAndPort): bind: \(reason)"
                throw StartupError.fatal(
                    NextStep.findListener(port: url.port, socket: url.socketPath).appended(to: message))
            }
            if isPeerPort { lifecycleLog.servingPeers(on: url) }
        }
    }

    /// Groups URLs by address. An address may be listed with both schemes, but is bound only once.
    private func groupByAddress(_ urls: [EndpointURL]) -> [(EndpointURL, [EndpointURL])] {
        var addresses: [(EndpointURL, [EndpointURL])] = []
        for url in urls {
            if url.port != 0 || url.scheme.isSocketFile,
                let index = addresses.firstIndex(where: { $0.0.address == url.address })
            {
                addresses[index].1.append(url)
            } else {
                addresses.append((url, [url]))
            }
        }
        return addresses
    }

    // MARK: Replica

    private func openReplica(_ clients: ClientLoops, _ imported: ImportElection?) throws {
        var settings = configuration.replica
        if let imported { settings.joinPeers = try imported.run() }
        let importVote = imported?.files.vote
        let isMember = try BallastFile.retryingIfDiskFull(in: directory) { () throws(StorageError) in
            try LogStore.hasIdentity(directory.log)
        }
        if !isMember {
            // Before the cluster is asked to add this member.
            try directory.requireNoRemains()
            let archive = AutomaticRestore(configuration, in: directory)
            if archive != nil { try configuration.verifyAutoJoinFlags() }
            let bootstrap = try resolveBootstrapCluster(archive: archive)
            if let archive {
                if try archive.finish(isJoining: bootstrap.isJoining) { return try openReplica(clients, nil) }
            } else if !bootstrap.isJoining, !configuration.initialRestore.isEmpty {
                try configuration.verifyAutoJoinFlags()
                do throws(StorageError) { try InitialRestore.run(configuration, in: directory) } catch {
                    // The usual advice is about a member's files, of which there are none.
                    throw StartupError.fatal("--initial-restore: \(error)")
                }
                return try openReplica(clients, nil)
            }
            settings.member = MemberID(bootstrap.localID)
            settings.cluster = ClusterID(bootstrap.clusterID)
            settings.isJoining = bootstrap.isJoining
            let members = bootstrap.members.map { Member(id: MemberID($0.id), name: $0.name, peerURLs: $0.peerURLs) }
            if bootstrap.isJoining { settings.joinPeers = members } else { settings.initialMembers = members }
            try EtcdMarker.create(in: directory.member)
            try bootstrap.stage.record(in: directory)
        }
        let rootPassword = try RootPassword.read(configuration, for: directory, cost: api.bcryptCost)
        let stage = try resolveFoundingStage(isNew: !isMember)
        CacheScale.fit(budgetBytes: configuration.memory.budgetBytes)
        let log = ReplicaLog()
        func open() throws(StorageError) -> ReplicaService {
            try BallastFile.retryingIfDiskFull(in: directory) { () throws(StorageError) in
                try ReplicaService.open(
                    directory, settings, history: configuration.history, on: loop,
                    peerTLS: certificates?.peers ?? .system,
                    peerLimits: configuration.peerLimits,
                    scrubber: scrubber, importID: importVote?.source?.importID ?? 0, logEvent: { log.write($0) },
                    logPeerEvent: { log.write($0) }, fail: { self.restart.fail($0) },
                    onStart: {
                        self.replica = $0
                        self.lifecycleLog.opened(member: $0.status.memberID)
                    }, onRemoved: { self.handleRemoval() },
                    onPublished: { self.handlePublished(clients) })
            }
        }
        func openRepairingLog() throws(StorageError) -> ReplicaService {
            guard configuration.healsAutomatically else { return try open() }
            return try LogRepair(directory).repairing(open, maxV2Events: settings.maxV2Events) {
                Logger(label: "healing").warning("\($0)")
            }
        }
        let healer = Healer(directory: directory, configuration: configuration, client: peerClient) {
            try self.loop.submit { self.beginHealing(clients) }.wait()
        }
        let service = try isMember ? healer.healing(openRepairingLog) : open()
        try rootPassword?.enforce(on: service, using: peerClient)
        // Serve peers from here on. Clients are served once the member is published.
        try loop.submit {
            self.peerListener?.secondaryProtocol = service.peerLinks?.secondaryProtocol
            let peers = PeerHandler(configuration: self.api) { PeerPortInfo(service.status, members: service.members) }
            peers.snapshots = HealingSnapshotEndpoint(service)
            let handler: any HTTPResponder = importVote.map { $0.makeHandler(next: peers) } ?? peers
            if self.configuration.joinsAutomatically {
                self.joinEndpoint = JoinEndpoint(
                    service, listed: self.listed, stage: stage, client: self.peerClient, next: handler)
                self.joinEndpoint?.ifEmpty = JoinFlags(self.configuration)
            }
            self.peerGate.open(self.joinEndpoint ?? handler)
            try clients.attach(service)
        }.wait()
        do { try EtcdMarker.create(in: directory.member) } catch {
            embed.warning("\(error); the next start tries again")
        }
        if stage != .established { try completeFounding(service) }
        loop.execute {
            self.isEstablished = true
            self.serveIfReady(clients)
        }
    }

    private func beginHealing(_ clients: ClientLoops) {
        clients.onEach { $0.router.beginHealing() }
        // Another member that heals must not wait for this one.
        peerGate.open(PortHandler.unavailable)
        healingReports = healingReports ?? Watchdog.reportHealing(environment, on: loop)
    }

    /// Determines the members of the cluster that this member bootstraps or joins.
    ///
    /// - Throws: `CancellationError` when a shutdown signal arrives.
    private func resolveBootstrapCluster(archive: AutomaticRestore?) throws -> BootstrapCluster {
        let log = Logger(label: "etcdserver")
        let client = peerClient
        if configuration.joinsAutomatically {
            let newcomer = try JoiningMember(configuration)
            try loop.submit {
                self.peerGate.open(newcomer.makeHandler())
                self.peerListener?.secondaryProtocol = newcomer.calls.secondaryProtocol
            }.wait()
            let cluster = try newcomer.waitForCluster(using: client, archive: archive)
            Failpoint.hit("auto-join.admitted")
            return cluster
        }
        if !configuration.joinPeers.isEmpty {
            try loop.submit { self.peerGate.open(PortHandler.unavailable) }.wait()
            let join = PeersJoin(
                name: configuration.name, peerURLs: configuration.initialAdvertisePeerURLs.map(\.text),
                peers: configuration.joinPeers.map(\.text), client: client
            ) { log.info("\($0)") }
            return try join.join()
        }
        guard configuration.initialClusterState == .new else {
            try loop.submit { self.peerGate.open(PortHandler.unavailable) }.wait()
            try discover()
            return try configuration.joinExistingCluster(discovered?.cluster, using: client) { log.warning("\($0)") }
        }
        try discover()
        let bootstrap = try configuration.bootstrapCluster(discovered?.cluster ?? configuration.parseInitialCluster())
        guard bootstrap.members.count > 1 else { return bootstrap }
        let quorum = BootstrapQuorum(bootstrap: bootstrap, client: client) { log.notice("\($0)") }
        try loop.submit { self.peerGate.open(quorum.makeHandler(self.api)) }.wait()
        try quorum.waitForQuorum()
        return bootstrap
    }

    // MARK: Founding and removal

    private var listed: InitialMembers { InitialMembers(configuration) }

    /// Returns the stage in which the member starts. `--force-new-cluster` ends a founding.
    private func resolveFoundingStage(isNew: Bool) throws -> BootstrapStage {
        if !isNew, configuration.forceNewCluster, !MarkerFile.forced.exists(in: directory) {
            try BootstrapStage.established.record(in: directory)
        }
        let stage = BootstrapStage(of: directory)
        guard stage == .established || configuration.joinsAutomatically && listed.peerURLs[configuration.name] != nil
        else {
            throw StartupError.fatal(
                "the cluster of \(directory.path) is still being founded. Start with --auto-join and an --initial-cluster that "
                    + "names all members, or with --force-new-cluster to make it a cluster of this member alone")
        }
        return stage
    }

    /// Blocks until the cluster is established. If the member gives it up, the process restarts.
    private func completeFounding(_ service: ReplicaService) throws {
        var founding = AutoBootstrap(listed: listed, timeout: .milliseconds(configuration.requestTimeoutMilliseconds))
        founding.awaitsUpload = configuration.history.restoresAutomatically
        let reason = try founding.run(service, in: directory, using: peerClient) { stage in
            try loop.submit { self.joinEndpoint?.stage = stage }.wait()
        }
        guard let reason else { return }
        let member = try loop.submit { service.status.memberID }.wait()
        let obstacle = restartAsNewcomer(formerly: member, because: "the cluster has admitted no client, and \(reason)")
        throw StartupError.fatal("this member cannot start again by itself: \(obstacle); restart it")
    }

    /// - Returns: Only if there is no restart, with the reason.
    private func restartAsNewcomer(formerly member: UInt64, because reason: String) -> String {
        Logger(label: "auto-join").warning(
            "\(reason); this member sets its files aside, and starts again as an empty one")
        return process.execute(setting: ProcessRestart.setAsideVariable, to: MemberIdentity.text(member))
    }

    /// Stops after the cluster has removed this member, which may then return with `--auto-join`. Called on the event
    /// loop.
    private func handleRemoval() {
        guard let replica else { preconditionFailure("the member was removed before its replica started") }
        let status = replica.status
        peerListener?.drain()
        clients?.onEach { part in for listener in part.listeners { listener.drain() } }
        replica.stop { [self] in
            loop.makeFutureWithTask { [self] in
                // This member may have served the request to remove it.
                try? await clients?.flush().get()
                guard configuration.joinsAutomatically else { return false }
                let removed = RemovedMember(listed: listed, cluster: status.clusterID, id: status.memberID)
                return try await removed.mayReturn(using: peerClient)
            }.whenComplete { [self] result in
                if case .success(true) = result {
                    let reason = "an empty member has replaced this one, and is gone"
                    let obstacle = restartAsNewcomer(formerly: status.memberID, because: reason)
                    ServerLifecycle.die("this member cannot start again by itself: \(obstacle); restart it")
                }
                exitAfterRemoval()
            }
        }
    }

    /// The status is 0, so that a supervisor does not restart the member.
    private func exitAfterRemoval() -> Never {
        // Nobody can enter a container whose process has ended.
        let isPod = configuration.joinsAutomatically && environment["KUBERNETES_SERVICE_HOST"] != nil
        let next = isPod ? NextStep.deleteClaim(ofPod: configuration.name) : .moveAside(directory)
        Logger(label: "etcdserver").error("\(next.appended(to: "this member stops"))")
        notifySystemd("STOPPING=1")
        ProcessLog.flush()
        _exit(0)
    }

    // MARK: Admitting clients

    /// Called on the event loop.
    private func handlePublished(_ clients: ClientLoops) {
        replica?.warnIfAlone(configuration)
        if configuration.joinsAutomatically {
            replica?.warnOfMembers(missingFrom: listed)
            replica?.promoteSelf()
        }
        isPublished = true
        serveIfReady(clients)
    }

    /// Starts serving clients once the member is published and its cluster is established. Called on the event loop.
    private func serveIfReady(_ clients: ClientLoops) {
        guard isPublished, isEstablished else { return }
        guard let replica else { preconditionFailure("the member was published before its replica started") }
        replica.warnIfOpen(despite: configuration)
        if configuration.history.restoresAutomatically {
            RestoreForecaster(configuration, replica, endpoint: joinEndpoint, client: peerClient).run()
        }
        do throws(StorageError) {
            try clients.startServing(replica).whenComplete { [self] _ in
                healingReports?.cancel()
                lifecycleLog.ready()
                notifyReady()
            }
        } catch {
            ServerLifecycle.die(error.description)
        }
    }

    private func notifyReady() {
        isReady.store(true, ordering: .relaxed)
        notifySystemd("READY=1")
        // Start the watchdog only now: systemd does not expect pings earlier, and if it reads slowly they could crowd
        // out READY=1.
        Watchdog.start(environment, on: loop)
    }

    private var api: ClientAPIConfiguration {
        var api = configuration.clientAPI
        api.v3.jwtProvider = jwtProvider
        api.v3.logSlowRequest = { Logger(label: "etcdserver").log(.warning, $0) }
        api.productVersion = BuildVersion.etclite
        if let certificates { api.certificates = certificates.metrics }
        api.loopTurns = loopTurns
        api.scrubber = scrubber
        api.setLogLevel = { LogThreshold.set(named: $0) }
        if configuration.sendsEtcdSnapshots {
            api.v3.snapshotFormat = EtcdSnapshotFormat(directory: directory.transfer)
        }
        return api
    }

    /// Handles SIGHUP on the otherwise idle main thread, so it may block on files.
    ///
    /// - Parameter read: Reads the current configuration. Logs the error and returns nil if that fails.
    func reload(_ read: () -> ServerConfiguration?) {
        // For `Type=notify-reload` (sd_notify(3)); other types ignore it. A server that is still starting must not
        // report READY after a reload.
        let isReady = isReady.load(ordering: .relaxed)
        if isReady { notifySystemd("RELOADING=1\nMONOTONIC_USEC=\(WallClock.monotonic.nanoseconds / 1000)") }
        let log = Logger(label: "etcdmain")
        log.notice("received hangup signal, reloading...")
        // Lines logged so far belong in the old file.
        ProcessLog.flush()
        for problem in ProcessLog.reopen() {
            log.error("cannot reopen the log, continuing in the old file: \(problem)")
        }
        if let level = read()?.logLevel, level != LogThreshold.current {
            LogThreshold.current = level
            log.notice("log level = \(level)")
        }
        certificates?.reload()
        if isReady { notifySystemd("READY=1") }
    }

    // MARK: Shutdown

    func stop(because signal: Int32) {
        process.beginShutdown()
        lifecycleLog.closing(signal: signal == SIGINT ? "interrupt" : signal == SIGHUP ? "hangup" : "terminated")
        notifySystemd("STOPPING=1")
        let stopped = loop.makePromise(of: Void.self)
        loop.execute {
            self.peerListener?.drain()
            self.clients?.drain()
            guard let replica = self.replica else {
                self.directory.unlock(isClean: true)
                return stopped.succeed()
            }
            if replica.isSingleVoter {
                Logger(label: "etcdserver").info("skipped leadership transfer for single voting member cluster")
            }
            replica.stop { stopped.succeed() }
        }
        try? stopped.futureResult.wait()
        try? clients?.flush().wait()
        try? clients?.close().wait()
        try? loop.submit { self.peerListener?.close() }.wait()
        lifecycleLog.closed()
    }

    /// Logs the reason and exits without running exit handlers, because other threads may be in the middle of a write.
    static func die(_ reason: String, further: [StartupLogEvent] = []) -> Never {
        // The log accepts no line after a critical one, so use the error level when more lines follow.
        die([StartupLogEvent(further.isEmpty ? .critical : .error, "etcdmain", reason)] + further)
    }

    static func die(_ reasons: [StartupLogEvent]) -> Never {
        for (number, reason) in zip(1..., reasons) {
            let text = number == reasons.count ? NextStep.help.appended(to: reason.text) : reason.text
            Logger(label: reason.label).log(level: reason.level, "\(text)")
        }
        ProcessLog.flush()
        _exit(1)
    }
}

/// Proxy mode: the process forwards requests to a cluster, either from startup or as a fallback when the discovered
/// cluster is full.
extension ServerLifecycle {
    /// Returns the peer URLs to query for the member list: from the cluster file, else from discovery, DNS or
    /// `--initial-cluster`.
    private func proxyPeerURLs() throws -> [String] {
        let log = Logger(label: "etcdmain")
        log.notice("proxy: this proxy supports v2 API only!")
        let file = ProxyClusterFile(configuration.dataDirectory)
        if let peers = try file.read() {
            for (flag, source) in [
                (configuration.discovery.token ?? "", "discovery token"),
                (configuration.discovery.domain, "DNS SRV discovery"),
            ]
            where !flag.isEmpty {
                log.warning(
                    "\(source) ignored since the proxy has already been initialized. Valid cluster file found at \(GoFormat.quoted(file.path))"
                )
            }
            log.info(
                "proxy: using peer urls [\(peers.joined(separator: " "))] from cluster file \(GoFormat.quoted(file.path))"
            )
            return peers
        }
        let peers: [String]
        if configuration.discovery.token != nil {
            let token = try configuration.discoveryToken(using: peerClient)
            peers = try ServerConfiguration.cluster(of: peerClient.wait { try await token.members() }).peerURLs
        } else if !configuration.discovery.domain.isEmpty {
            peers = try configuration.clusterFromSRV(using: peerClient, isMember: false).peerURLs
        } else {
            peers = try configuration.parseInitialCluster().peerURLs
        }
        log.info("proxy: using peer urls [\(peers.joined(separator: " "))]")
        return peers
    }

    /// Starts the proxy and routes all client requests to it.
    private func becomeProxy(_ clients: ClientLoops, of peers: [String]) throws {
        var proxy = configuration.proxy
        proxy.maxConnections = FileDescriptorBudget.maxUpstreamConnections(
            limit: HostEnvironment.live.fileDescriptorLimit(), clients: maxClientConnections)
        let file = ProxyClusterFile(configuration.dataDirectory)
        try file.prepare()
        let cluster = ProxiedCluster(peers, file: file, client: peerClient)
        let policy = BrowserPolicy(origins: api.corsOrigins, hosts: api.hostWhitelist)
        // A process that may become a proxy has one connection loop.
        let part = clients.parts[0]
        let loop = part.eventLoop
        let http = try HTTPClient(eventLoop: loop, tls: upstreamTLSPolicy())
        try loop.submit { [proxy] in
            let handler = ProxyHandler(
                proxy, policy: policy, http: http, log: Logger(label: "proxy/httpproxy"), loop: loop,
                writeProcessMetrics: { ProcessMetrics().write(into: &$0) }, fetch: { await cluster.clientURLs() })
            part.value.forwarder = handler
            part.value.grpcServer?.responder = V2OnlyResponder()
            part.value.router.handOver(to: handler)
            handler.start()
        }.wait()
        let presentedTLS = certificates?.clients == nil ? configuration.peerTLS : configuration.clientTLS
        if let file = presentedTLS.certificateFile {
            // As in etcd, members only ever see the proxy's certificate, never the client's.
            Logger(label: "etcdmain").notice(
                "proxy: presenting \(file) to members that require a client certificate; clients that send no password get the permissions of its common name"
            )
        }
        for url in configuration.listenClientURLs {
            Logger(label: "etcdmain").info(
                "v2 proxy started listening on client requests on \(GoFormat.quoted(url.text))")
        }
        notifyReady()
    }

    /// The TLS policy for connections to members: the client certificate if there is one, else the peer certificate.
    /// With `--auto-tls` the members' certificates are self-signed, so they are not verified.
    private func upstreamTLSPolicy() throws(TLSError) -> TLSPolicy {
        guard configuration.clientAutoTLS else { return certificates?.clients ?? certificates?.peers ?? .system }
        var settings = configuration.clientTLS
        settings.trustsAnyServer = true
        return try TLSPolicy(settings)
    }
}

/// Ends each gRPC call on a proxy with UNIMPLEMENTED, which clients do not retry.
private final class V2OnlyResponder: GRPCResponder {
    func begin(_ call: GRPCCall) {
        let advice = "this proxy supports only the v2 API; connect to a member, or through `etclite gateway`"
        call.finish(GRPCStatus(.unimplemented, advice))
    }
}
