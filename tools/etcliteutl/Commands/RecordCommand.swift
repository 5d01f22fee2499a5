import ArgumentParser
import Discovery
import FoundationEssentials
import Glibc
import GoCompat
import HTTPTransport
import HistoryStore
import NIOCore
import NIOPosix
import Recorder
import Recovery
import StorageFiles
import Synchronization
import TLS

private let isStopping = Atomic(false)

struct RecordCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "record", abstract: "Record the v3 keys of a running etcd, with their history.",
        discussion: """
            Lists the keys of etcd 3.4 or later, and then watches them until it is interrupted. It only reads from etcd. The data \
            directory has etcd's revisions, and the other commands can read it meanwhile. A watch does not show users, roles, \
            the author of a change, or its exact time.
            The connection options default to etcdctl's variables, such as ETCDCTL_ENDPOINTS and ETCDCTL_PASSWORD.
            """)

    @Option(help: ArgumentHelp("The directory of the recording; it is created if needed.", valueName: "dir"))
    var dataDir: String

    @Option(help: ArgumentHelp("Comma-separated members of one cluster (default: 127.0.0.1:2379).", valueName: "urls"))
    var endpoints: String?

    @Option(help: ArgumentHelp("The CAs that verify the servers.", valueName: "file"))
    var cacert: String?

    @Option(help: ArgumentHelp("The client certificate.", valueName: "file"))
    var cert: String?

    @Option(help: ArgumentHelp("The key of the client certificate.", valueName: "file"))
    var key: String?

    @ArgumentParser.Flag(name: .customLong("insecure-skip-tls-verify"), help: "Accept any server certificate.")
    var trustsAnyServer = false

    @Option(help: "A user who may read all keys, as NAME or NAME:PASSWORD.")
    var user: String?

    @Option(help: "The password of the user.")
    var password: String?

    @Option(
        help: ArgumentHelp(
            "Leave out the keys with these comma-separated prefixes, such as /registry/secrets/. Repeatable.", valueName: "prefix"
        ))
    var excludePrefix: [String] = []

    @Option(help: ArgumentHelp("How long each change is kept, deleted secrets included.", valueName: "duration"))
    var historyRetention = "24h"

    @Option(help: ArgumentHelp("The size limit of the history (default: a tenth of the volume, at most 16 GiB).", valueName: "n"))
    var historyMaxBytes: Int?

    @Option(help: ArgumentHelp("A directory that receives base snapshots and log segments.", valueName: "dir"))
    var archiveDir: String?

    @Option(help: ArgumentHelp("Where to serve /metrics, /livez and /readyz, such as http://127.0.0.1:2389.", valueName: "urls"))
    var listenMetricsUrls: String?

    func run() throws {
        let settings = try makeSettings()
        // The handler must not be the one to initialise the variable.
        isStopping.store(false, ordering: .relaxed)
        for number in [SIGINT, SIGTERM] { signal(number) { _ in isStopping.store(true, ordering: .relaxed) } }
        for number in [SIGPIPE, SIGXFSZ] { signal(number, SIG_IGN) }
        let loop = MultiThreadedEventLoopGroup(numberOfThreads: 1).next()
        do {
            let recorder = try ClusterRecorder(
                settings, loop: loop, isStopping: { isStopping.load(ordering: .relaxed) },
                report: { Output.standardError("\(TimestampFormat.format(Int64(Date().timeIntervalSince1970 * 1e9))) \($0)") })
            let listener = try listenMetricsUrls.map { try serve(recorder.status, at: $0, on: loop) }
            defer { withExtendedLifetime(listener) {} }
            try recorder.run()
        } catch let error as StorageError {
            guard error.isCorruption else { throw RecoveryError(error) }
            throw RecoveryError.rejected("\(error). To go on recording, keep this directory and choose another --data-dir")
        }
    }

    private func makeSettings() throws -> RecorderSettings {
        func variable(_ name: String) -> String? {
            getenv("ETCDCTL_" + name).flatMap { $0.pointee == 0 ? nil : String(cString: $0) }
        }
        var settings = RecorderSettings()
        settings.dataDirectory = dataDir
        settings.tls.trustedCAFile = cacert ?? variable("CACERT")
        settings.tls.certificateFile = cert ?? variable("CERT")
        settings.tls.keyFile = key ?? variable("KEY")
        settings.tls.trustsAnyServer = trustsAnyServer || variable("INSECURE_SKIP_TLS_VERIFY") == "true"
        guard (settings.tls.certificateFile == nil) == (settings.tls.keyFile == nil) else {
            throw ValidationError("give both --cert and --key")
        }
        let scheme = settings.tls == TLSSettings() ? "http://" : "https://"
        for text in (endpoints ?? variable("ENDPOINTS") ?? "127.0.0.1:2379").split(separator: ",").map(String.init) {
            settings.endpoints.append(try HTTPURL(parsing: text.contains("://") ? text : scheme + text))
        }
        guard !settings.endpoints.isEmpty, !dataDir.isEmpty, archiveDir != "" else {
            throw ValidationError("--endpoints, --data-dir and --archive-dir must not be empty")
        }
        if let user = user ?? variable("USER") {
            let parts = user.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
            if parts.count == 2 { settings.user = (parts[0], parts[1]) }
            if let password = password ?? variable("PASSWORD") { settings.user = (user, password) }
            guard settings.user != nil else { throw ValidationError("--user needs a password; set ETCDCTL_PASSWORD") }
        }
        let prefixes = excludePrefix.flatMap { $0.split(separator: ",", omittingEmptySubsequences: false) }
        guard prefixes.allSatisfy({ $0.first?.isWhitespace == false && !$0.utf8.contains(UInt8(ascii: "\n")) }) else {
            throw ValidationError(
                "an --exclude-prefix is empty, begins with a space or has a line break; give one such as /registry/secrets/")
        }
        settings.excluded = ExcludedPrefixes(value: Array(prefixes.joined(separator: "\n").utf8))
        let retention = GoLiteral.duration(historyRetention, allowsDays: true) ?? 0
        guard (HistorySettings.second...HistorySettings.maxDuration).contains(retention) else {
            throw ValidationError("--history-retention: expected at least 1s, such as 7d")
        }
        guard (1...1 << 60).contains(historyMaxBytes ?? 1) else { throw ValidationError("--history-max-bytes is out of range") }
        settings.history = HistorySettings(retention: retention)
        (settings.history.maxBytes, settings.history.archiveDirectory) = (historyMaxBytes, archiveDir)
        return settings
    }

    private func serve(_ status: RecorderStatus, at text: String, on loop: any EventLoop) throws -> NIOLoopBound<Listener> {
        guard let urls = try? EndpointURL.list(text), urls.allSatisfy({ $0.scheme == .http && $0.isBindable }) else {
            throw ValidationError("--listen-metrics-urls: expected http://IP:PORT")
        }
        let listener = try loop.submit {
            var limits = HTTPServerLimits()
            (limits.maxConnections, limits.maxBodyBytes) = (64, 0)
            return NIOLoopBound(Listener(responder: status, limits: limits, loop: loop), eventLoop: loop)
        }.wait()
        for url in urls {
            let host = url.host == "localhost" ? "127.0.0.1" : url.host
            do { _ = try loop.flatSubmit { listener.value.bind(.tcp(host: host, port: Int(url.port))) }.wait() } catch {
                throw RecoveryError.inaccessible("cannot listen on \(url.text): \(error); choose other --listen-metrics-urls")
            }
        }
        return listener
    }
}
