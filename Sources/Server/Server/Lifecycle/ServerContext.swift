import APICommon
import ClientAPI
import Logging
import NIOCore
import NIOPosix
import OperatorText
import Platform
import ReplicaRuntime
import StorageFiles
import Synchronization
import V3API

/// The settings and resources that all stages of a server's life share.
///
/// `@unchecked Sendable`: the main thread calls `loadCredentials` before any other thread has this object, and only it
/// locks the directory.
final class ServerContext: @unchecked Sendable {
    let configuration: ServerConfiguration
    let environment: [String: String]
    /// The replica's loop, which also serves the peer port.
    let loop: any EventLoop
    let directory: DataDirectory
    let process: ProcessRestart
    let healingRestart: HealingRestart
    let scrubber: Scrubber
    private(set) var certificates: Certificates?
    private var jwtProvider: JWTProvider?
    private let loopTurns = LoopTurns()
    private let group: MultiThreadedEventLoopGroup
    private let hasReportedReady = Atomic<Bool>(false)

    init(_ configuration: ServerConfiguration, arguments: [String], environment: [String: String]) {
        self.configuration = configuration
        self.environment = environment
        group = MultiThreadedEventLoopGroup(numberOfThreads: 1, metricsDelegate: loopTurns)
        loop = group.next()
        loop.execute { WorkerThread.reportStackOverflows() }
        loop.execute { [loopTurns] in loopTurns.measureCurrentLoop(as: "replica") }
        directory = DataDirectory(path: configuration.dataDirectory)
        process = ProcessRestart(arguments: arguments, environment: environment)
        healingRestart = HealingRestart(configuration, process: process, environment: environment)
        scrubber = Scrubber(directory, interval: configuration.scrubIntervalNanoseconds) {
            Logger(label: "storage").error("\($0)")
        }
        // systemd's watchdog stays armed when a member that was ready executes itself again.
        if ProcessRestart.hasRestarted(environment) { Watchdog.start(environment, on: loop) }
    }

    /// Reads the keys of tokens, and the certificates.
    func loadCredentials() throws {
        jwtProvider = try configuration.tokens.makeProvider()
        certificates = try Certificates(configuration)
    }

    var lifecycleLog: LifecycleLog { LifecycleLog(configuration: configuration) }

    var peerClient: PeerClient {
        PeerClient(
            loop: loop, tls: certificates?.peers ?? .system, localAddress: configuration.peerLimits.localAddress,
            electionMilliseconds: configuration.electionMilliseconds
        ) {
            Signals.isShutdownPending
        }
    }

    var api: ClientAPIConfiguration {
        var api = configuration.clientAPI
        api.v3.jwtProvider = jwtProvider
        api.v3.logSlowRequest = { Logger(label: "etcdserver").log(.warning, $0) }
        api.productVersion = BuildVersion.etclite
        if let certificates { api.certificates = certificates.metrics }
        api.loopTurns = loopTurns
        api.scrubber = scrubber
        api.hasRootPassword = !configuration.rootPasswordFile.isEmpty
        api.v3.maxResultBytes = configuration.memory.writeBytes
        api.setLogLevel = { LogThreshold.set(named: $0) }
        if configuration.sendsEtcdSnapshots {
            api.v3.snapshotFormat = EtcdSnapshotFormat(directory: directory.transfer)
        }
        return api
    }

    func notifySystemd(_ text: String) {
        SystemNotification.send(text, socketPath: environment["NOTIFY_SOCKET"])
    }

    var isReady: Bool { hasReportedReady.load(ordering: .relaxed) }

    func notifyReady() {
        hasReportedReady.store(true, ordering: .relaxed)
        notifySystemd("READY=1")
        // Start the watchdog only now: systemd does not expect pings earlier, and if it reads slowly they could crowd
        // out READY=1.
        if !ProcessRestart.hasRestarted(environment) { Watchdog.start(environment, on: loop) }
    }
}
