import Codec
import Discovery
import Foundation
import GoCompat
import PeerTransport
import Testing
import V3API

@testable import Server

@Suite("Startup checks")
struct StartupChecksTests {
    @Test func durationInRevisionModeStartsWithAWarning() {
        let outcome = LaunchResult(["--auto-compaction-mode=revision", "--auto-compaction-retention=5m"])
        #expect(outcome.code == nil && outcome.configuration.compactionRetention == .all)
        #expect(outcome.notices.contains { $0.contains("compacts nothing in revision mode") })
    }

    @Test func archiveDirectoryIsNoAddressAndNoWordForAShell() {
        for path in ["gs://b/p", "s3:b", "me@nas:/export", "~/archive", "$HOME/archive", "\"/mnt/archive\""] {
            #expect(LaunchResult(["--archive-dir", path]).stderr.contains("--archive-remote"), "\(path)")
        }
        for path in ["./s3:b", "/mnt/a:b", "archive/~"] { #expect(LaunchResult(["--archive-dir", path]).code == nil) }
    }

    @Test func archiveRetentionThatCouldBeMonthsIsRejected() {
        func start(_ retention: String) -> LaunchResult {
            LaunchResult(["--archive-dir=a", "--archive-retention", retention])
        }
        for text in ["3m", "3m15d"] { #expect(start(text).stderr.contains("180s for minutes, or 90d for months")) }
        for text in ["0m", "3m0s", "1h30m", "3000ms"] { #expect(start(text).code == nil, "\(text)") }
    }

    @Test(arguments: [
        ("pass word", true), ("word\r", false), ("word ", false), ("\u{feff}word", false), ("\tword", false),
    ])
    func rootPasswordHasNothingInvisibleAtItsEnds(password: String, isAccepted: Bool) throws {
        let path = FileManager.default.temporaryDirectory.path + "/etclite-password-\(UUID().uuidString)"
        try Data(password.utf8).write(to: URL(fileURLWithPath: path))
        defer { try? FileManager.default.removeItem(atPath: path) }
        let configuration = LaunchResult(["--auto-join", "--initial-root-password-file", path]).configuration
        #expect((try? RootPassword.text(configuration)) == (isAccepted ? Array(password.utf8) : nil))
    }

    @Test func onlyOurOwnDurationsAcceptDays() {
        let results = [
            LaunchResult(["--history-retention=30d"]), LaunchResult([], environment: ["ETCD_HISTORY_RETENTION": "30d"]),
            LaunchResult(["--config-file=c"], hostEnvironment: .memory(files: ["c": "history-retention: 30d"])),
        ]
        for result in results {
            #expect(result.code == nil && result.configuration.history.retention == 2_592_000_000_000_000)
        }
        for option in OptionTable.all where [.duration, .durationWithDays].contains(option.kind) {
            let isAccepted = LaunchResult(["--archive-dir=a", "--\(option.name)=1d"]).code == nil
            #expect(isAccepted == OptionTable.ownNames.contains(option.name), "\(option.name)")
        }
    }

    @Test func skipCheckStageTurnsV2OffAndToleratesItsKeys() {
        let outcome = LaunchResult(["--v2-deprecation=write-only-skip-check"])
        #expect(
            outcome.code == nil && !outcome.configuration.clientAPI.isV2Enabled
                && !outcome.configuration.replica.forbidsV2Keys)
    }

    @Test(
        "Inconsistent flags are rejected",
        arguments: [
            (
                ["--listen-client-urls=http://example.com:22379", "--advertise-client-urls=http://a:1"],
                "expected IP in URL for binding (http://example.com:22379)"
            ),
            (
                ["--listen-peer-urls=http://example.com:22380"],
                "expected IP in URL for binding (http://example.com:22380)"
            ),
            (
                ["--listen-metrics-urls=http://example.com:22381"],
                "expected IP in URL for binding (http://example.com:22381)"
            ),
            (
                ["--initial-advertise-peer-urls=http://:22380"],
                #"--initial-advertise-peer-urls "http://:22380" must be "host:port" (unexpected empty host (http://:22380))"#
            ),
            (
                ["--advertise-client-urls=http://:22379"],
                #"--advertise-client-urls "http://:22379" must be "host:port" (unexpected empty host (http://:22379))"#
            ),
            (
                ["--discovery=http://x", "--initial-cluster=default=http://127.0.0.1:22380"],
                #"multiple discovery or bootstrap flags are set. Choose one of "initial-cluster", "discovery" or "discovery-srv""#
            ),
            (
                ["--heartbeat-interval=100", "--election-timeout=400"],
                "--election-timeout[400ms] should be at least as 5 times as --heartbeat-interval[100ms]"
            ),
            (
                ["--heartbeat-interval=18446744073709551615"],
                "--election-timeout[1000ms] should be at least as 5 times as --heartbeat-interval[18446744073709551615ms]"
            ),
            (
                ["--election-timeout=60000"],
                "--election-timeout[60000ms] is too long, and should be set less than 50000ms"
            ),
            (["--heartbeat-interval=0"], "--heartbeat-interval must be >0 (set to 0ms)"),
            (
                ["--log-format=text", "--log-outputs=default,stdout"],
                #"multi logoutput for "default" is not supported yet"#
            ),
            (["--logger=foo"], #"unknown logger option "foo""#),
            (
                ["--log-format=text", "--log-level=foo"],
                #"unknown log-level "foo" (only supports "debug", "info", "warn", "error", "panic", "fatal")"#
            ),
            (["--auto-compaction-mode=foo"], #"unknown auto-compaction-mode "foo""#),
            (["--io-threads=65"], "--io-threads must be auto or between 1 and 64 (set to 65)"),
            (["--max-connections=0"], "--max-connections must be between 1 and 1000000 (set to 0)"),
            (
                ["--max-request-body-bytes=267382592"],
                "--max-request-body-bytes (267382592) and --max-header-bytes (1048576) allow a write of 268431168 bytes, "
                    + "but members can replicate at most 268431160"
            ),
            (
                ["--max-request-body-bytes=201326592", "--max-header-bytes=67108864"],
                "--max-request-body-bytes (201326592) and --max-header-bytes (67108864) allow a write of 268435456 bytes, "
                    + "but members can replicate at most 268431160"
            ),
            (
                ["--enable-v2", "--v2-deprecation=gone"],
                "--enable-v2 and --v2-deprecation=gone are mutually exclusive. Remove one of them"
            ),
            (
                ["--listen-client-http-urls=http://127.0.0.1:2379"],
                "--listen-client-urls and --listen-client-http-urls both have http://127.0.0.1:2379. Give each its own port"
            ),
            (["--history-retention=-1h"], "--history-retention must be 0 or between 1s and 876000h (set to -1h)"),
            (
                ["--archive-retention=1h"],
                "--archive-retention applies only to --archive-dir; for other archives, use etcliteutl prune"
            ),
            (["--archive-interval=0"], "--archive-interval must be between 1s and 876000h (set to 0)"),
            (
                ["--v2-max-events=18446744073709551615"],
                "--v2-max-events must be between 1 and 100000000 (set to 18446744073709551615)"
            ),
            (
                ["--advertise-client-urls=http://a:1", "-addr=127.0.0.1:4001"],
                "Set only one of flags -advertise-client-urls and -addr"
            ),
            (
                ["--listen-peer-urls=http://127.0.0.1:1", "-peer-bind-addr=0.0.0.0"],
                "Set only one of flags -listen-peer-urls and -peer-bind-addr"
            ),
        ])
    func inconsistentFlagsAreRejected(arguments: [String], reason: String) {
        let outcome = LaunchResult(arguments)
        #expect(outcome.code == 1)
        #expect(outcome.lines.last == LaunchResult.verifying(reason))
    }

    @Test("An explicit client listen URL requires an advertised URL")
    func listenURLRequiresAdvertisedURL() {
        let outcome = LaunchResult(["--listen-client-urls=http://127.0.0.1:22379"])
        #expect(outcome.code == 1)
        #expect(
            outcome.lines == [
                LaunchResult.verifying(
                    "--advertise-client-urls is required when --listen-client-urls is set explicitly"),
                "E | etcdmain: When listening on specific address(es), this etcd process must advertise accessible url(s) to each connected client.",
            ])
    }

    @Test(
        "An invalid URL is rejected with etcd's message",
        arguments: [
            ("http://127.0.0.1", #"URL address does not have the form "host:port": http://127.0.0.1"#),
            ("http://", #"URL address does not have the form "host:port": http://"#),
            ("http://127.0.0.1:22379/foo", "URL must not contain a path: http://127.0.0.1:22379/foo"),
            ("http://h:1/", "URL must not contain a path: http://h:1/"),
            ("ftp://h:1", "URL scheme must be http, https, unix, or unixs: ftp://h:1"),
            ("h:1", "URL scheme must be http, https, unix, or unixs: h:1"),
            ("//h:1", "URL scheme must be http, https, unix, or unixs: //h:1"),
            ("127.0.0.1:22379", #"parse "127.0.0.1:22379": first path segment in URL cannot contain colon"#),
            (":1", #"parse ":1": missing protocol scheme"#),
            ("http://a:b", #"parse "http://a:b": invalid port ":b" after host"#),
            ("http://a:99999", #"parse "http://a:99999": invalid port ":99999" after host"#),
            ("unix://foo", #"URL address does not have the form "host:port": unix://foo"#),
            ("http://a:1,", "URL scheme must be http, https, unix, or unixs: "),
        ])
    func invalidURLIsRejected(text: String, problem: String) {
        let outcome = LaunchResult(["--advertise-client-urls=\(text)"])
        #expect(outcome.code == 2)
        #expect(
            outcome.lines.first == "invalid value \(GoFormat.quoted(text)) for flag -advertise-client-urls: \(problem)")
    }

    @Test("Unix socket URLs accept etcd's form and an absolute path")
    func unixSocketURLsAcceptEtcdFormAndPath() throws {
        #expect(try EndpointURL(parsing: "unix://name:1").socketPath == "name:1")
        #expect(try EndpointURL(parsing: "unix:///run/etclite.sock").socketPath == "/run/etclite.sock")
        let url = try EndpointURL(parsing: "http://[::1]:2379")
        #expect((url.host, url.port, url.hostAndPort, url.socketPath) == ("::1", 2379, "[::1]:2379", nil))
        let outcome = LaunchResult(["--listen-client-urls=unix:///run/x", "--advertise-client-urls=http://a:1"])
        #expect(outcome.configuration.listenClientURLs.map(\.socketPath) == ["/run/x"])
    }

    @Test(
        "Checks after flag verification fail with a critical line",
        arguments: [
            (
                ["--listen-client-urls=https://127.0.0.1:22379", "--advertise-client-urls=https://127.0.0.1:22379"],
                "TLS key/cert (--cert-file, --key-file) must be provided for client url https://127.0.0.1:22379 with HTTPS scheme"
            ),
            (
                ["--listen-client-http-urls=https://127.0.0.1:22381"],
                "TLS key/cert (--cert-file, --key-file) must be provided for client url https://127.0.0.1:22381 with HTTPS scheme"
            ),
            (
                ["--listen-peer-urls=https://127.0.0.1:22380"],
                "cannot listen on TLS for 127.0.0.1:22380: KeyFile and CertFile are not presented"
            ),
            (["--auto-compaction-retention=foo"], #"error parsing CompactionRetention: time: invalid duration "foo""#),
            (
                ["--auto-compaction-retention=0x10"],
                #"error parsing CompactionRetention: time: invalid duration "0x10""#
            ),
            (
                ["--auto-compaction-mode=revision", "--auto-compaction-retention=0x10"],
                #"error parsing CompactionRetention: time: invalid duration "0x10""#
            ),
        ])
    func laterChecksFailWithCriticalLine(arguments: [String], text: String) {
        let outcome = LaunchResult(arguments)
        #expect(outcome.code == 1)
        #expect(outcome.lines.last == LaunchResult.fatal(text))
    }

    @Test("A file descriptor limit that is too low is rejected")
    func lowDescriptorLimitIsRejected() {
        let outcome = LaunchResult([], hostEnvironment: .memory(descriptors: 150))
        #expect(
            outcome.lines.last
                == "C | etcdmain: file descriptor limit[150] of etcd process is too low, and should be set higher than 150 to ensure internal usage. To raise it in this shell, run: ulimit -n 65536"
        )
    }

    @Test(
        "A flag for something that etclite does not do is accepted, with the reason in a warning",
        arguments: [
            "unsafe-no-fsync", "enable-pprof", "enable-distributed-tracing", "enable-v2v3=/p", "pre-vote=false",
        ])
    func ignoredFlagCausesWarningWithReason(flag: String) {
        let outcome = LaunchResult(["--" + flag])
        #expect(
            outcome.notices.contains { $0.hasPrefix("W | etcdmain: --\(flag.prefix { $0 != "=" }) has no effect: ") })
    }

    @Test("Explicit default values cause no error or warning")
    func defaultValuesCauseNoErrorOrWarning() {
        let outcome = LaunchResult([
            "--proxy=off", "--auto-tls=false", "--discovery=", "--wal-dir=", "--force-new-cluster=0",
            "--initial-cluster-state=new", "--cert-file=", "--max-snapshots=5",
        ])
        #expect(outcome.code == nil)
        #expect(!outcome.notices.contains { $0.contains("no effect") })
    }

    @Test(
        "The auto-compaction flags set the v3 history retention",
        arguments: [
            ([], .all), (["--auto-compaction-retention=2"], .seconds(7200)),
            (["--auto-compaction-retention=1m30.5s"], .seconds(91)),
            (["--auto-compaction-retention=-5"], .all),
            (["--auto-compaction-mode=revision", "--auto-compaction-retention=1000"], .revisions(1000)),
            (["--auto-compaction-mode=revision"], .all),
        ] as [([String], CompactionRetention)])
    func compactionFlagsSetRetention(flags: [String], kept: CompactionRetention) {
        #expect(LaunchResult(flags).configuration.compactionRetention == kept)
    }

    @Test(
        "The quota flag sets the quota, and a negative value disables it",
        arguments: [([], 0), (["--quota-backend-bytes=16777216"], 16_777_216), (["--quota-backend-bytes=-1"], 0)]
            as [([String], UInt64)])
    func quotaFlagSetsQuotaUnlessNegative(flags: [String], bytes: UInt64) {
        #expect(LaunchResult(flags).configuration.replica.quotaBytes == bytes)
    }

    @Test("The quota accepts Go's integer syntax", arguments: ["0x1000000", "0100000000", "0o100000000", "+0x1000000"])
    func quotaAcceptsGoIntegerSyntax(text: String) {
        #expect(LaunchResult(["--quota-backend-bytes=\(text)"]).configuration.replica.quotaBytes == 16_777_216)
    }

    @Test(
        "A version that is not three numbers is rejected",
        arguments: ["3.x.5.24", "3.5.24.", "+3.5.24", "3.5", "3..24"])
    func malformedEtcdVersionIsRejected(text: String) {
        let expected = LaunchResult.verifying("--etcd-version must be like 3.7.1 (set to \"\(text)\")")
        #expect(LaunchResult(["--etcd-version=\(text)"]).lines.last == expected)
    }

    @Test("Tuning flags without effect are accepted with a warning")
    func inertFlagsCauseWarning() {
        let outcome = LaunchResult([
            "--max-wals=9", "--backend-batch-limit", "-5", "--experimental-compaction-sleep-interval=1h2.5s",
        ])
        for name in ["max-wals", "backend-batch-limit", "compaction-sleep-interval"] {
            #expect(outcome.notices.contains("W | etcdmain: --\(name) has no effect in this version of etclite"))
        }
    }
}

@Suite("Address flags of etcd 0.4.6")
struct LegacyAddressTests {
    @Test("A local address is both listened on and advertised")
    func localAddressIsListenedOnAndAdvertised() {
        let configuration = LaunchResult([
            "-peer-addr", "127.0.0.1:7001", "-addr", "127.0.0.1:4001", "-data-dir", "m1", "-name", "machine1",
        ]).configuration
        #expect(configuration.listenClientURLs.map(\.text) == ["http://127.0.0.1:4001"])
        #expect(configuration.advertiseClientURLs.map(\.text) == ["http://127.0.0.1:4001"])
        #expect(configuration.listenPeerURLs.map(\.text) == ["http://127.0.0.1:7001"])
        #expect(configuration.initialAdvertisePeerURLs.map(\.text) == ["http://127.0.0.1:7001"])
        #expect(configuration.initialCluster == "machine1=http://127.0.0.1:7001")
    }

    @Test("A non-local address or a host name listens on all interfaces", arguments: ["10.9.8.7", "node1"])
    func nonLocalHostListensOnAllInterfaces(host: String) {
        let configuration = LaunchResult(["-addr=\(host):4001"]).configuration
        #expect(configuration.listenClientURLs.map(\.text) == ["http://0.0.0.0:4001"])
        #expect(configuration.advertiseClientURLs.map(\.text) == ["http://\(host):4001"])
    }

    @Test(
        "bind-addr takes a missing port from addr",
        arguments: [
            ("127.0.0.1", "http://127.0.0.1:4001"), ("127.0.0.1:5", "http://127.0.0.1:5"), (":5", "http://0.0.0.0:5"),
            ("[::1]:5", "http://[::1]:5"),
        ])
    func bindAddressDefaultsToPortOfAddress(text: String, url: String) {
        let configuration = LaunchResult(["-addr=10.9.8.7:4001", "-bind-addr", text]).configuration
        #expect(configuration.listenClientURLs.map(\.text) == [url])
        #expect(configuration.advertiseClientURLs.map(\.text) == ["http://10.9.8.7:4001"])
    }

    @Test("The largest allowed write fits into a peer frame and into a database row")
    func largestWriteFitsFrameAndRow() throws {
        #expect(
            LaunchResult(["--max-request-body-bytes=267382584"]).configuration.httpLimits.maxBodyBytes == 267_382_584)
        let limits = PeerLimits()
        let payload = EntryPayload(
            kind: .keys, value: [UInt8](repeating: 0, count: limits.maxEntryBytes - EntryPayload.empty.size))
        #expect(
            PeerMessageCodec.maxSize(of: .forward(from: .none, to: .none, term: 1, number: 1, payloads: [payload]))
                <= limits
                .maxFrameBytes - 8)
        // An event row holds two values. SQLite's default length limit is a compile-time option.
        #expect(2 * limits.maxEntryBytes < 1_000_000_000)
    }
}
