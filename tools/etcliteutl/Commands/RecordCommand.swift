import Archiving
import ArgumentParser
import Discovery
import FoundationEssentials
import Glibc
import GoCompat
import HTTPTransport
import HistoryStore
import NIOCore
import NIOPosix
import OperatorText
import Recorder
import Recovery
import StorageFiles
import Synchronization

private let isStopping = Atomic(false)

struct RecordCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "record", abstract: "Record the v3 keys of a running etcd, with their history.",
        discussion: """
            Lists the keys of etcd 3.4 or later, and then watches them until it is interrupted. It only reads from etcd. The data \
            directory has etcd's revisions, and the other commands can read it meanwhile. A watch does not show users, roles, \
            the author of a change, or its exact time.
            With authentication, --user must be allowed to read all keys.
            """
    ).withExamples("--data-dir recording --endpoints 192.168.0.10:2379", "--data-dir recording --history-max-bytes 10G")

    @Option(help: ArgumentHelp("The directory of the recording; it is created if needed.", valueName: "dir"))
    var dataDir: String

    @OptionGroup(title: "Connection") var connection: ConnectionOptions

    @Option(
        help: ArgumentHelp(
            "Leave out the keys with these comma-separated prefixes, such as /registry/secrets/; may be repeated.",
            valueName: "prefix"
        ))
    var excludePrefix: [String] = []

    @Option(
        help: ArgumentHelp("How long each change is kept, deleted secrets included, such as 7d.", valueName: "duration")
    )
    var historyRetention = "24h"

    @Option(
        help: ArgumentHelp(
            "The size limit of the history, such as 10G or 512MiB (default: a tenth of the volume, at most 16 GiB).",
            valueName: "size"),
        transform: { text in
            guard let bytes = ByteSize.bytes(text), (1...1 << 60).contains(bytes) else {
                throw ValidationError("expected \(ByteSize.syntax) above 0")
            }
            return Int(bytes)
        })
    var historyMaxBytes: Int?

    @Option(help: ArgumentHelp("A directory that receives base snapshots and log segments.", valueName: "dir"))
    var archiveDir: String?

    @Option(help: RemoteOptions.help)
    var archiveRemote: String?

    @Option(
        help: ArgumentHelp(
            "Where to serve /metrics, /livez and /readyz, such as http://127.0.0.1:2389.", valueName: "urls"))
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
                report: { Output.standardError("\(TimeText.exact(Int64(Date().timeIntervalSince1970 * 1e9))) \($0)") })
            let listener = try listenMetricsUrls.map { try serve(recorder.status, at: $0, on: loop) }
            defer { withExtendedLifetime(listener) {} }
            try recorder.run()
        } catch let error as StorageError where error.isCorruption {
            throw StorageError.rejected(
                "\(error). To go on recording, keep this directory and choose another --data-dir")
        }
    }

    private func makeSettings() throws -> RecorderSettings {
        var settings = RecorderSettings()
        settings.dataDirectory = dataDir
        settings.tls = try connection.tls()
        settings.endpoints = try connection.urls()
        settings.user = try connection.credentials()
        guard !dataDir.isEmpty, archiveDir != "" else {
            throw ValidationError("--data-dir and --archive-dir must not be empty")
        }
        if let problem = archiveDir.flatMap(ArchiveArguments.problem(withDirectory:)) { throw ValidationError(problem) }
        let prefixes = excludePrefix.flatMap { $0.split(separator: ",", omittingEmptySubsequences: false) }
        guard prefixes.allSatisfy({ $0.first?.isWhitespace == false && !$0.utf8.contains(UInt8(ascii: "\n")) }) else {
            throw ValidationError(
                "an --exclude-prefix is empty, begins with a space or has a line break; give one such as /registry/secrets/"
            )
        }
        settings.excluded = ExcludedPrefixes(value: Array(prefixes.joined(separator: "\n").utf8))
        let retention = GoLiteral.duration(historyRetention, allowsDays: true) ?? 0
        guard (HistorySettings.second...HistorySettings.maxDuration).contains(retention) else {
            throw ValidationError("--history-retention: expected at least 1s, such as 7d")
        }
        settings.history = HistorySettings(retention: retention)
        settings.history.maxBytes = historyMaxBytes
        settings.history.archiveDirectory = archiveDir
        try RemoteOptions.check(archiveRemote)
        if archiveRemote != nil { try Rclone.locate() }
        settings.history.archiveRemote = archiveRemote
        return settings
    }

    private func serve(_ status: RecorderStatus, at text: String, on loop: any EventLoop) throws -> NIOLoopBound<
        Listener
    > {
        guard let urls = try? EndpointURL.list(text), urls.allSatisfy({ $0.scheme == .http && $0.isBindable }) else {
            throw ValidationError("--listen-metrics-urls: expected http://IP:PORT")
        }
        let listener = try loop.submit {
            var limits = HTTPServerLimits()
            limits.maxConnections = 64
            limits.isMetricsPort = true
            return NIOLoopBound(Listener(responder: status, limits: limits, loop: loop), eventLoop: loop)
        }.wait()
        for url in urls {
            let host = url.host == "localhost" ? "127.0.0.1" : url.host
            do { _ = try loop.flatSubmit { listener.value.bind(.tcp(host: host, port: Int(url.port))) }.wait() } catch {
                throw StorageError.failed("cannot listen on \(url.text): \(error); choose other --listen-metrics-urls")
            }
        }
        return listener
    }
}
