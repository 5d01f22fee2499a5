import Archiving
import Discovery
import Logging
import Members
import OperatorText
import Raft
import RaftLog
import Recovery
import ReplicaRuntime
import StateStore
import StorageFiles

/// The start of a server, from the data directory as it was found to a member that serves. Runs on the main thread.
///
/// `run` is the whole sequence, and `Origin` has the choice. See "The start of a member" in
/// docs/architecture/overview.md.
final class ServerStartup {
    private let context: ServerContext
    private let flags: Origin.Flags
    /// The parts that a shutdown must stop; nil until the start has got that far.
    private(set) var ports: ServerPorts?
    private(set) var member: RunningMember?
    /// The initial members, when they come from discovery instead of `--initial-cluster`.
    private(set) var discovered: DiscoveredCluster?

    private var configuration: ServerConfiguration { context.configuration }
    private var directory: DataDirectory { context.directory }
    private var client: PeerClient { context.peerClient }

    init(_ context: ServerContext) {
        self.context = context
        flags = Origin.Flags(context.configuration)
    }

    /// Returns once the data directory is open and the peers are served. Clients are served as soon as the member is
    /// published. With `--auto-join`, it also waits until the cluster is established.
    ///
    /// - Throws: `CancellationError` if a shutdown signal arrives during a wait.
    func run() throws {
        // 1. Choose the origin. The directory was inspected when the flags were checked (`DataDirectorySurvey`).
        try requireUsableHost()
        let state = try setAsideIfAsked() ? .empty : configuration.directoryState
        let origin = Origin.choose(state, flags)
        if case .newMember(.bootstrap) = origin { try requireNoImport() }

        // 2. Bind the ports, so that a conflict is found before a member is created.
        try context.loadCredentials()
        let ports = try ServerPorts(context, mayBecomeProxy: mayBecomeProxy(origin))
        self.ports = ports
        context.certificates?.startPolling()

        // 3. Take the directory.
        var files = RunningMember.Files()
        switch origin {
        case .proxy:
            return try ProxyStartup(context, ports).run()
        case .restart:
            try lockDirectory()
            files.restoreVote = try agreeOnRestore(ports.peers)
        case .importFromEtcd:
            files = try importFromEtcd(ports.peers)
        case .newMember(let way):
            // A process that falls back to a proxy must not leave a member's directory behind.
            if let fullCluster = try register(in: way.memberList) {
                return try ProxyStartup(context, ports).run(insteadOfJoining: fullCluster)
            }
            try requireArchiveDirectory()
            try lockDirectory()
        }

        // 4. Create the member's files, unless it has them. Only the lock makes that certain, and only the log itself
        // shows whether a crash has left it half created. Such a member starts over as a new one, whatever its origin.
        if try !hasIdentity() {
            // Before the cluster is asked to add this member.
            try directory.requireNoRemains()
            if let cluster = try joinOrBootstrap(Origin.NewMember(flags), ports.peers) {
                try createMember(of: cluster, &files)
            }
        }

        try waitForFormerHolders()

        // 5. Open them, healing them if necessary, and serve.
        let member = RunningMember(context, ports)
        self.member = member
        try member.openAndServe(files)
    }

    // MARK: Before the ports

    private func requireUsableHost() throws {
        try directory.requireSupportedFormat()
        guard configuration.history.archiveRemote != nil else { return }
        do throws(StorageError) { try Rclone.locate() } catch { throw StartupError.fatal(error.description) }
    }

    /// Empties the directory if the previous process has given up its identity; see `RunningMember.restartEmpty`.
    private func setAsideIfAsked() throws(StorageError) -> Bool {
        guard flags.joinsAutomatically, let member = context.environment[ProcessRestart.setAsideVariable] else {
            return false
        }
        let path = try directory.setAside(as: member)
        Logger(label: "auto-join").warning(
            "moved the files of member \(member) to \(path); remove that when convenient")
        return true
    }

    /// For a member that would bootstrap an empty cluster, which clients would take for etcd's.
    private func requireNoImport() throws(StartupError) {
        guard configuration.importsEtcd else { return }
        throw .fatal(
            "--import-etcd found nothing to import in \(configuration.dataDirectory); give etcd's --data-dir. If this member's "
                + "data is lost, add it to the others again, and start it with --initial-cluster-state existing. To start an empty "
                + "cluster, omit --import-etcd")
    }

    private func mayBecomeProxy(_ origin: Origin) -> Bool {
        guard case .newMember(let way) = origin else { return origin == .proxy }
        return way.memberList == .discoveryService && configuration.discovery.fallsBackToProxy
    }

    // MARK: Taking the directory

    /// Runs the discovery, if there is any.
    ///
    /// - Returns: The peer URLs of a cluster that is full, if this process is to be its proxy.
    private func register(in list: Origin.MemberList) throws -> [String]? {
        do {
            _ = try discover(list)
            return nil
        } catch DiscoveryError.clusterIsFull(let initialMembers) where configuration.discovery.fallsBackToProxy {
            Logger(label: "etcdmain").notice("discovery cluster full, falling back to proxy")
            return try ServerConfiguration.cluster(of: initialMembers).peerURLs
        }
    }

    /// Returns nil for `--initial-cluster`. A member registers only once.
    private func discover(_ list: Origin.MemberList) throws -> InitialCluster? {
        if discovered == nil { discovered = try configuration.discoverCluster(in: list, using: client) }
        return discovered?.cluster
    }

    /// Only a new member is rejected, to catch a wrong flag. For an existing one, the archiver reports the failure.
    private func requireArchiveDirectory() throws(StorageError) {
        guard let archive = configuration.history.archiveDirectory,
            !archive.hasPrefix(configuration.dataDirectory + "/")
        else { return }
        try ReplicaService.prepareArchive(at: archive)
    }

    private func lockDirectory() throws(StorageError) {
        for stray in try directory.openForServing(walDirectory: configuration.walDirectory) {
            Logger(label: "etcdserver").warning(
                "found invalid file/dir \(stray) under data dir \(configuration.dataDirectory) (Ignore this if you are upgrading etcd)"
            )
        }
        if let old = directory.previousLogDirectory {
            Logger(label: "embed").notice("moved the Raft log from \(old) to \(directory.logDirectory)")
        }
    }

    /// Sets etcd's files aside, locks the directory, and converts them, as far as an earlier start has not done so.
    private func importFromEtcd(_ peerPort: PeerPort) throws -> RunningMember.Files {
        let election = try configuration.openImport(in: directory).map {
            ImportElection(files: $0, client: client, configuration: configuration, peerPort: peerPort)
        }
        try election?.takeOver()
        try lockDirectory()
        return RunningMember.Files(joinPeers: try election?.run() ?? [], importVote: election?.files.vote)
    }

    /// Gives one of several restored hosts its identity, unless an earlier start has done so.
    ///
    /// - Returns: Nil if the directory is not from such a restore.
    private func agreeOnRestore(_ peerPort: PeerPort) throws -> RestoreVote? {
        guard let host = try RestoredHost(directory) else { return nil }
        var agreement = RestoreAgreement(host: host, client: client, peerPort: peerPort)
        // The others may still need the result while this member waits or opens its files.
        try agreement.publish()
        guard directory.awaitsAgreement else { return host.vote }
        if host.vote.own.name != configuration.name {
            Logger(label: "restore").warning(
                """
                this directory was restored for member \(SafeText.escaped(host.vote.own.name.utf8)), but --name is \
                \(configuration.name); restore each host with its own name and peer URL
                """)
        }
        if try agreement.run(isForced: configuration.forceNewCluster) == .joinedLate {
            try directory.setHold(seconds: 0)
        }
        try agreement.host.finish()
        // Only now is there a log to move to --wal-dir.
        directory.unlock(isClean: true)
        try lockDirectory()
        return agreement.host.vote
    }

    /// Waits until the leases that a restore has ended would have expired. Raft does not run meanwhile, so the other leases
    /// have their whole TTL when clients are admitted.
    private func waitForFormerHolders() throws {
        let seconds = try directory.holdSeconds()
        guard seconds > 0 else { return }
        // The previous release ignores the file. A timeline gets its number once the member has run.
        let timeline = try? StateReader(path: directory.stateDatabase, as: .reader).timeline()
        guard timeline ?? Timeline.unassigned == Timeline.unassigned else { return try directory.setHold(seconds: 0) }
        Logger(label: "restore").notice(
            """
            the restore has ended the leases and v2 TTLs of up to a minute. Their holders may still run, so the cluster \
            admits no client for \(seconds) s
            """)
        try client.pause(milliseconds: Int(seconds) * 1000)
        try directory.setHold(seconds: 0)
    }

    // MARK: Creating a member

    private func hasIdentity() throws(StorageError) -> Bool {
        try BallastFile.retryingIfDiskFull(in: directory) { () throws(StorageError) in
            try LogStore.hasIdentity(directory.log)
        }
    }

    /// Blocks until this member has a cluster and an ID in it.
    ///
    /// - Returns: Nil if a restore has created the member's files.
    private func joinOrBootstrap(_ way: Origin.NewMember, _ peerPort: PeerPort) throws -> BootstrapCluster? {
        // A half created member was taken for a whole one, so the flags of `--initial-restore` are still unchecked.
        if flags.initialData == .remoteArchive { try configuration.verifyAutoJoinFlags() }
        let log = Logger(label: "etcdserver")
        switch way {
        case .bootstrap(let list):
            try requireNoImport()
            if flags.initialData == .file { try configuration.verifyAutoJoinFlags() }
            let cluster = try configuration.bootstrapCluster(discover(list) ?? configuration.parseInitialCluster())
            guard cluster.members.count > 1 else { return cluster }
            let quorum = BootstrapQuorum(bootstrap: cluster, client: client) { log.notice("\($0)") }
            try peerPort.enter { [api = context.api] in .bootstrapping(quorum, api) }
            try quorum.waitForQuorum()
            return cluster
        case .joinAsAdded(let list):
            try peerPort.enter { .unavailable }
            return try configuration.joinExistingCluster(discover(list), using: client) { log.warning("\($0)") }
        case .joinThroughPeers:
            try peerPort.enter { .unavailable }
            let join = PeersJoin(
                name: configuration.name, peerURLs: configuration.initialAdvertisePeerURLs.map(\.text),
                peers: configuration.joinPeers.map(\.text), client: client
            ) { log.info("\($0)") }
            return try join.join()
        case .autoJoin(let data):
            return try autoJoin(with: data, peerPort)
        }
    }

    private func autoJoin(with data: Origin.InitialData, _ peerPort: PeerPort) throws -> BootstrapCluster? {
        let joining = try JoiningMember(configuration)
        // The password is needed only once all members have arrived, which may be hours later.
        _ = try RootPassword.text(configuration)
        let remote = data == .remoteArchive ? AutomaticRestore(configuration, in: directory) : nil
        findFormerData(for: joining)
        try peerPort.enter { .joining(joining) }
        let cluster = try waitForCluster(as: joining, remote)
        Failpoint.hit("auto-join.admitted")
        if let remote, remote.hasRestored, !cluster.isJoining {
            try InitialRestore.install(in: directory)
            return nil
        }
        try remote?.removeLeftovers(isJoining: cluster.isJoining)
        guard data == .file, !cluster.isJoining else { return cluster }
        try restoreFile()
        return nil
    }

    /// Asks the other members and decides, again and again, until a leader admits this member or it may bootstrap.
    private func waitForCluster(as joining: JoiningMember, _ remote: AutomaticRestore?) throws -> BootstrapCluster {
        var log = WaitLog("this member is empty, and waits")
        while true {
            switch try joining.askOthersAndDecide(using: client) {
            case .wait(let reason):
                log.report(reason)
            case .ask(let leader):
                do { return try joining.requestAdmission(from: leader, using: client) } catch let error
                    where !(error is CancellationError)
                {
                    log.report("the leader at \(leader) has not admitted it: \(error)")
                }
            case .bootstrap:
                switch remote?.nextStep() ?? .bootstrap {
                case .bootstrap:
                    if flags.initialData != .file, remote?.hasRestored != true { try requireNoImport() }
                    return joining.makeNewCluster()
                case .wait(let reason): log.report(reason)
                // This can take hours. A member with data may have appeared by then, so the others are asked again.
                case .download(let download): log.report(download())
                }
            }
            try client.wait { try await Task.sleep(for: WaitLog.pause) }
            // The operator may have moved it away.
            findFormerData(for: joining)
        }
    }

    private func findFormerData(for joining: JoiningMember) {
        let former = FileOperations.names(in: directory.formerMembers)
            .map { DataDirectory(path: directory.formerMembers + "/" + $0) }
            .first { FileOperations.exists($0.member) && BootstrapStage(of: $0) != .provisional }
        joining.formerData.withLockedValue { $0 = former?.path }
    }

    private func restoreFile() throws(StartupError) {
        try configuration.verifyAutoJoinFlags()
        do throws(StorageError) { try InitialRestore.run(configuration, in: directory) } catch {
            // The usual advice is about a member's files, of which there are none.
            throw .fatal("--initial-restore: \(error)")
        }
    }

    /// The log comes last: from then on, the directory holds a member.
    private func createMember(of cluster: BootstrapCluster, _ files: inout RunningMember.Files) throws(StorageError) {
        let members = cluster.members.map { Member(id: MemberID($0.id), name: $0.name, peerURLs: $0.peerURLs) }
        try EtcdMarker.create(in: directory.member)
        try cluster.stage.record(in: directory)
        try BallastFile.retryingIfDiskFull(in: directory) { () throws(StorageError) in
            // The flag has nothing to act on now, and must not split the cluster at the next start.
            if configuration.forceNewCluster { try MarkerFile.forced.create(in: directory) }
            try directory.createLog(
                of: MemberID(cluster.localID), in: ClusterID(cluster.clusterID),
                initialMembers: cluster.isJoining ? nil : members)
        }
        Failpoint.hit("auto-join.created")
        files.isNew = true
        if cluster.isJoining { files.joinPeers = members }
    }
}
