import Archiving
import Discovery
import GoCompat
import HistoryStore
import OperatorText
import PeerTransport
import V3API

/// The configuration checks that etcd runs at startup, in its order and with its messages.
enum StartupChecks {
    /// Each log output has its own thread.
    private static let maxLogOutputs = 8
    /// In milliseconds.
    private static let maxElectionTimeout: UInt64 = 50_000

    /// - Throws: The first error found.
    static func verify(_ settings: Settings) throws(StartupError) {
        try verifyEncoding(settings)
        try verifyLogging(settings)
        for name in ["listen-peer-urls", "listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"] {
            for url in settings.urls(name) where !url.isBindable {
                throw .verification("expected IP in URL for binding (\(url.text))")
            }
        }
        for name in ["initial-advertise-peer-urls", "advertise-client-urls"] {
            if let problem = EndpointURL.problem(advertising: settings.urls(name), flag: name) {
                throw .verification(problem)
            }
        }
        if ["initial-cluster", "discovery", "discovery-srv"].count(where: { settings.isGiven($0) }) > 1 {
            throw .verification(
                "multiple discovery or bootstrap flags are set. "
                    + "Choose one of \"initial-cluster\", \"discovery\" or \"discovery-srv\"")
        }
        try V3DiscoveryOptions.verify(settings)
        try verifyTiming(settings)
        try verifyAdvertising(settings)
        let mode = settings.text("auto-compaction-mode")
        guard ["periodic", "revision", ""].contains(mode) else {
            throw .verification("unknown auto-compaction-mode \(GoFormat.quoted(mode))")
        }
        let version = settings.text("etcd-version")
        // A pre-release or a build may follow, as in 3.6.0-rc.1.
        let parts = version.prefix { $0 != "-" && $0 != "+" }.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 3, parts.allSatisfy({ $0.allSatisfy(\.isNumber) && UInt16($0) != nil }),
            version.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "-+.".contains($0)) })
        else {
            throw .verification("--etcd-version must be like 3.7.1 (set to \(GoFormat.quoted(version)))")
        }
        let stage = settings.text("v2-deprecation")
        if !["not-yet", ""].contains(stage), settings.isGiven("enable-v2"), settings.boolean("enable-v2") {
            throw .verification("--enable-v2 and --v2-deprecation=\(stage) are mutually exclusive. Remove one of them")
        }
        let grpcAddresses = settings.urls("listen-client-urls").map(\.address)
        for url in settings.urls("listen-client-http-urls") where grpcAddresses.contains(url.address) && url.port != 0 {
            throw .verification(
                "--listen-client-urls and --listen-client-http-urls both have \(url.text). Give each its own port")
        }
        try verifyLimits(settings)
        try verifyHistory(settings)
    }

    /// Arguments and variables are `ByteText`, in which a path with invalid bytes would name another file.
    private static func verifyEncoding(_ settings: Settings) throws(StartupError) {
        for option in settings.nonDefaultOptions where !ByteText.isPlain(settings.text(option.name)) {
            throw .verification("the value of --\(option.name) is not valid UTF-8. Choose another name or path")
        }
    }

    private static func verifyHistory(_ settings: Settings) throws(StartupError) {
        guard settings.duration("archive-retention") == 0 || settings.isGiven("archive-dir") else {
            throw .verification(
                "--archive-retention applies only to --archive-dir; for other archives, use etcliteutl prune")
        }
        if let problem = ArchiveArguments.problem(withDirectory: settings.text("archive-dir"))
            ?? ArchiveArguments.problem(withRetention: settings.text("archive-retention"), flag: "--archive-retention")
        {
            throw .verification(problem)
        }
        if let remote = settings.given("archive-remote") {
            if let problem = Rclone.problem(withRemote: remote) { throw .verification(problem) }
            guard !settings.isGiven("archive-command") else {
                throw .verification("--archive-remote takes the place of --archive-command; remove one of them")
            }
        }
        for (name, allowsZero) in [
            ("history-retention", true), ("archive-retention", true), ("archive-interval", false),
        ]
        where settings.isGiven(name) {
            let duration = settings.duration(name)
            if allowsZero, duration == 0 { continue }
            guard (HistorySettings.second...HistorySettings.maxDuration).contains(duration) else {
                throw .verification(
                    "--\(name) must be \(allowsZero ? "0 or " : "")between 1s and 876000h (set to \(settings.text(name)))"
                )
            }
        }
    }

    private static func verifyLogging(_ settings: Settings) throws(StartupError) {
        let logger = settings.text("logger")
        guard ["capnslog", "zap", ""].contains(logger) else {
            throw .verification("unknown logger option \(GoFormat.quoted(logger))")
        }
        let outputs = Blanks.items(settings.text("log-outputs"))
        guard Set(outputs).count <= 1 || !outputs.contains("default") else {
            throw .verification("multi logoutput for \(GoFormat.quoted("default")) is not supported yet")
        }
        guard outputs.count <= maxLogOutputs else {
            throw .verification(
                "--log-outputs lists \(outputs.count) outputs, but at most \(maxLogOutputs) are supported")
        }
        _ = try ServerConfiguration.logRotation(settings)
        let level = settings.text("log-level")
        guard level.isEmpty || ServerConfiguration.logLevel(named: level) != nil else {
            let known = #""debug", "info", "warn", "error", "panic", "fatal""#
            throw .verification("unknown log-level \(GoFormat.quoted(level)) (only supports \(known))")
        }
    }

    private static func verifyTiming(_ settings: Settings) throws(StartupError) {
        let heartbeat = settings.unsigned("heartbeat-interval")
        let election = settings.unsigned("election-timeout")
        if heartbeat == 0 { throw .verification("--heartbeat-interval must be >0 (set to 0ms)") }
        if election == 0 { throw .verification("--election-timeout must be >0 (set to 0ms)") }
        if heartbeat > election / 5 {
            throw .verification(
                "--election-timeout[\(election)ms] should be at least as 5 times as --heartbeat-interval[\(heartbeat)ms]"
            )
        }
        if election > maxElectionTimeout {
            throw .verification(
                "--election-timeout[\(election)ms] is too long, and should be set less than \(maxElectionTimeout)ms")
        }
    }

    /// Requires `--advertise-client-urls` with `--listen-client-urls`, unless the process is or may become a proxy. As
    /// in etcd, a configuration file need not have it.
    private static func verifyAdvertising(_ settings: Settings) throws(StartupError) {
        let mayBeProxy =
            !["off", ""].contains(settings.text("proxy"))
            || settings.isGiven("discovery") && settings.text("discovery-fallback") != "exit"
        guard settings.isGiven("listen-client-urls"), !settings.isGiven("advertise-client-urls"), !mayBeProxy,
            settings.source(of: "listen-client-urls") != .file
        else { return }
        throw .verification(
            "--advertise-client-urls is required when --listen-client-urls is set explicitly",
            further: [
                "When listening on specific address(es), this etcd process must advertise accessible url(s) to each connected client."
            ])
    }

    private static func verifyLimits(_ settings: Settings) throws(StartupError) {
        let ioThreads = settings.text("io-threads")
        guard ioThreads == "auto" || Int(ioThreads).map({ (1...64).contains($0) }) == true else {
            throw .verification("--io-threads must be auto or between 1 and 64 (set to \(ioThreads))")
        }
        if settings.isGiven("memory-budget"), !MemoryPlan.allowedBytes.contains(settings.count("memory-budget")) {
            throw .verification("--memory-budget must be between 16 MiB and 1 PiB, such as 512MiB")
        }
        let bounds: [(name: String, values: ClosedRange<UInt64>)] = [
            ("v2-max-events", 1...100_000_000),
            ("max-connections", 1...1_000_000),
            ("max-request-body-bytes", 1...(1 << 30)),
            ("max-header-bytes", 1024...(1 << 26)),
            ("max-headers", 1...65_536),
            ("header-timeout", 1...86_400_000),
            ("body-timeout", 1...86_400_000),
            ("idle-timeout", 1...86_400_000),
            ("max-pending-proposals", 1...1_000_000),
            ("proxy-failure-wait", 0...86_400_000),
            ("proxy-refresh-interval", 1...86_400_000),
            ("proxy-dial-timeout", 1...86_400_000),
            ("proxy-write-timeout", 1...86_400_000),
            ("proxy-read-timeout", 0...86_400_000),
        ]
        for (name, values) in bounds where !values.contains(settings.unsigned(name)) {
            let kind = OptionTable.option(name)?.kind
            let unit = kind == .size ? " bytes" : kind == .milliseconds ? " milliseconds" : ""
            throw .verification(
                "--\(name) must be between \(values.lowerBound) and \(values.upperBound)\(unit) (set to \(settings.text(name)))"
            )
        }
        try verifyEntrySize(settings)
    }

    /// The space that a log entry needs in addition to the request, for example for the client's address.
    private static let maxEntryOverhead = 4096

    /// Rejects limits that allow an entry too large to replicate, which would be retried forever.
    private static func verifyEntrySize(_ settings: Settings) throws(StartupError) {
        // A v2 key and its values can arrive both in the request head and in the body.
        let body = settings.unsigned("max-request-body-bytes")
        let head = settings.unsigned("max-header-bytes")
        let maxEntryBytes = UInt64(PeerLimits().maxEntryBytes - maxEntryOverhead)
        guard body + head > maxEntryBytes else { return }
        throw .verification(
            "--max-request-body-bytes (\(body)) and --max-header-bytes (\(head)) allow a write of \(body + head) bytes, "
                + "but members can replicate at most \(maxEntryBytes)")
    }

    /// The checks that follow `verify`: options without effect, TLS options and process limits.
    ///
    /// - Parameter isBootstrapping: False when the data directory already holds a member.
    /// - Returns: Warnings about options that have no effect.
    static func verifySupport(
        _ settings: Settings, isBootstrapping: Bool, memberDirectory: String, hostEnvironment: HostEnvironment
    ) throws(StartupError) -> [StartupLogEvent] {
        var notices: [StartupLogEvent] = []
        for option in settings.nonDefaultOptions {
            switch option.support {
            case .supported, .retired:
                break
            case .inert:
                notices.log(.warning, "--\(option.name) has no effect in this version of etclite")
            case .ignored(let reason):
                notices.log(.warning, "--\(option.name) has no effect: \(reason)")
            case .bootstrapOnly:
                if isBootstrapping { continue }
                let subject = option.name == "discovery" ? "discovery token" : "--\(option.name)"
                let text = "\(subject) ignored since a cluster has already been initialized"
                notices.log(
                    .warning, "\(text). Valid log found at \(GoFormat.quoted(memberDirectory))", label: "etcdserver")
            }
        }
        for name in ["peers", "peers-file"] where isBootstrapping && settings.isGiven(name) {
            for other in ["initial-cluster", "discovery", "discovery-srv", "discovery-endpoints"]
            where settings.isGiven(other) {
                throw .verification("Set only one of flags -\(name) and -\(other)")
            }
        }
        for (name, highest) in [
            ("max-request-bytes", V3Settings.highestRequestBytes), ("max-txn-ops", V3Settings.highestTxnOps),
        ]
        where settings.unsigned(name) > highest {
            notices.log(.warning, "--\(name) is lowered to \(highest), the most that members can replicate")
        }
        notices += try verifyCompaction(settings)
        _ = try TokenOptions(settings.text("auth-token"))
        try TLSOptions.verify(settings)
        notices += TLSOptions.notices(settings)
        let descriptors = hostEnvironment.fileDescriptorLimit()
        guard descriptors > 150 else {
            throw .fatal(
                "file descriptor limit[\(descriptors)] of etcd process is too low, "
                    + "and should be set higher than 150 to ensure internal usage. To raise it in this shell, run: ulimit -n 65536"
            )
        }
        return notices
    }

    private static func verifyCompaction(_ settings: Settings) throws(StartupError) -> [StartupLogEvent] {
        let retention = settings.text("auto-compaction-retention")
        // As in etcd, this number is decimal, unlike those of integer flags.
        let isNumber = Int64(retention) != nil
        if isNumber || retention.isEmpty { return [] }
        guard GoLiteral.duration(retention) != nil else {
            throw .fatal("error parsing CompactionRetention: time: invalid duration \(GoFormat.quoted(retention))")
        }
        guard settings.text("auto-compaction-mode") == "revision" else { return [] }
        // etcd takes the nanoseconds as a number of revisions, which is never reached.
        return [
            StartupLogEvent(
                .warning, "etcdmain",
                "--auto-compaction-retention=\(retention) compacts nothing in revision mode. Use --auto-compaction-mode=periodic"
            )
        ]
    }
}
