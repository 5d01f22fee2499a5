import OperatorText

/// All server flags, one row each: those of every etcd release, and etclite's own.
enum OptionTable {
    static let groups: [(title: String, options: [Option])] = [
        ("Member", member),
        ("Clustering", clustering + V3DiscoveryOptions.options),
        ("History and archive", history),
        ("Limits", limits),
        ("Security", security),
        ("Logging and monitoring", logging),
        ("v2 proxy", proxy),
        ("Experimental and unsafe", experimental),
        ("Flags of etcd 0.4.6", legacy),
    ]

    static let all = groups.flatMap(\.options)
    static let legacyNames = Set(legacy.map(\.name))

    /// The flags that no etcd has.
    static let ownNames = Set((history + limits).map(\.name)).subtracting(["max-request-bytes"]).union([
        "v2-max-events", "import-etcd", "auto-heal", "scrub-interval", "snapshot-format", "strict-alarms",
        "etcd-version",
        "open-v2-keys", "open-v3-keys", "legacy-auth", "import-etcd-dry-run", "auto-join", "initial-restore",
        "initial-root-password-file",
    ])

    private static let byName: [String: Option] = Dictionary(
        all.map { ($0.name, $0) }, uniquingKeysWith: { first, _ in first })

    /// etcd 3.6 and 3.7 removed this prefix from many flags. The table lists each flag without it, and accepts both
    /// forms.
    static let experimentalPrefix = "experimental-"

    /// Looks up a flag by its name or alias, without dashes, and with or without `experimentalPrefix`.
    static func option(_ name: String) -> Option? {
        let plain = withoutPrefix(name)
        let option = byName[plain] ?? aliases[plain].flatMap { byName[$0] }
        return plain == name || option?.acceptsPrefix == true ? option : nil
    }

    static func withoutPrefix(_ name: String) -> String {
        name.hasPrefix(experimentalPrefix) ? String(name.dropFirst(experimentalPrefix.count)) : name
    }

    private static let member: [Option] = [
        Option("name", .text, "default", "Name of this member, unique in its cluster."),
        Option("data-dir", .path, "", "Path of the data directory; defaults to <name>.etcd in the working directory."),
        Option("wal-dir", .path, "", "Separate directory for the Raft log, usually on another disk."),
        Option(
            "snapshot-count", .unsigned(.uint64), "100000",
            "Maximum number of applied entries between two compactions of the Raft log; its size may trigger one earlier."
        ),
        Option(
            "heartbeat-interval", .unsigned(.uint), "100", "Interval between the leader's heartbeats, in milliseconds."),
        Option(
            "election-timeout", .unsigned(.uint), "1000",
            "Time without a leader before an election starts, in milliseconds; at least five times --heartbeat-interval."
        ),
        Option("initial-election-tick-advance", .boolean, "true", "Shorten the first election timeout after startup."),
        Option(
            "listen-peer-urls", .urls, "http://localhost:2380", "Comma-separated URLs to listen on for other members."),
        Option("listen-client-urls", .urls, "http://localhost:2379", "Comma-separated URLs to listen on for clients."),
        Option(
            "listen-client-http-urls", .urls, "",
            "URLs to listen on for HTTP only; --listen-client-urls then serves only gRPC and what etclitectl needs."),
        Option(
            "listen-metrics-urls", .urls, "",
            "Additional URLs to listen on that serve only /metrics, /health, /livez and /readyz."),
        Option(
            "v2-max-events", .unsigned(.uint), "1000", "Number of past v2 events to retain for watches with waitIndex."),
        Option(
            "import-etcd", .boolean, "false",
            "Convert a data directory of etcd, keep the original in it, and join the members that do the same. With it, an empty member may join or restore, but bootstraps no empty cluster."
        ),
        Option(
            "import-etcd-dry-run", .boolean, "false",
            "Report what would reject --import-etcd, the space that it needs and the expected downtime, and exit. etcd may be running."
        ),
        Option(
            "auto-heal", .boolean, "true",
            "Replace a corrupt or missing state database from another member, or from the history and the log."),
        Option(
            "scrub-interval", .durationWithDays, "30s",
            "Minimum pause between two background checks of all stored data; longer for a large store. 0 turns them off."
        ),
        Option("max-snapshots", .unsigned(.uint), "5", .inert, "Maximum number of snapshot files to retain."),
        Option("max-wals", .unsigned(.uint), "5", .inert, "Maximum number of WAL files to retain."),
        Option(
            "quota-backend-bytes", .signed, "0",
            "Raise the NOSPACE alarm when the v2 and v3 keys exceed this size in bytes; keys can then only be deleted. 0 derives the quota from the disks, and -1 disables it."
        ),
        Option(
            "snapshot-format", .choice(["etclite", "etcd"]), "etclite",
            "Format that `etcdctl snapshot save` receives: etclite (both APIs) or etcd (v3 only, readable by etcd's tools)."
        ),
        Option(
            "strict-alarms", .boolean, "false",
            "Keep the NOSPACE alarm until it is disarmed, as etcd does, instead of clearing it when space is freed."),
        Option("backend-batch-interval", .duration, "", .inert, "Maximum delay before a backend commit."),
        Option("backend-batch-limit", .signed, "0", .inert, "Maximum number of operations in a backend commit."),
        Option("max-txn-ops", .unsigned(.uint), "128", "Maximum number of operations in a v3 transaction."),
        Option(
            "max-concurrent-streams", .unsigned(.uint32), "4294967295",
            "Maximum number of concurrent gRPC calls on one connection; capped at 16384."),
        Option(
            "grpc-keepalive-min-time", .duration, "0s",
            "Minimum interval between keepalive pings from an idle gRPC client; one that pings faster is disconnected."),
        Option(
            "grpc-keepalive-interval", .duration, "2h",
            "Idle time after which the server sends a gRPC client a keepalive ping; 0 disables pings."),
        Option(
            "grpc-keepalive-timeout", .duration, "20s",
            "Time to wait for the response to a gRPC keepalive ping before closing the connection."),
        Option("socket-reuse-port", .boolean, "false", "Set SO_REUSEPORT on listeners."),
        Option("socket-reuse-address", .boolean, "false", "Set SO_REUSEADDR on listeners; etclite always does."),
        Option(
            "raft-read-timeout", .duration, "15s",
            "Time without data from a peer after which the connection is closed; at least 15s and two election timeouts."
        ),
        Option(
            "raft-write-timeout", .duration, "3s",
            "Time for which a peer may acknowledge no data before the connection is closed; at least 3s and one election timeout."
        ),
        Option(
            "etcd-version", .text, BuildVersion.etcdCompatibility,
            "etcd version to report to clients; some clients select features by it."),
        Option("enable-v2", .boolean, "true", "Serve the v2 API."),
        Option(
            "config-file", .path, "",
            "YAML file to read all options from; other flags and environment variables are then ignored."),
        Option("version", .boolean, "false", "Print the version and exit."),
        Option("help", .boolean, "false", "Print the usage and the list of flags, and exit."),
    ]

    private static let clustering: [Option] = [
        Option(
            "initial-advertise-peer-urls", .urls, "http://localhost:2380",
            "Comma-separated URLs at which the other members reach this member."),
        Option(
            "initial-cluster", .text, "",
            "Initial members as comma-separated name=peerURL pairs; defaults to this member alone."),
        Option(
            "initial-cluster-state", .choice(["new", "existing"]), "new",
            "Whether to bootstrap a new cluster (new) or join a running one (existing)."),
        Option(
            "initial-cluster-token", .text, "etcd-cluster",
            "Token that distinguishes clusters with the same peer URLs; member and cluster IDs are derived from it."),
        Option(
            "auto-join", .boolean, "false",
            "With an empty data directory, join the members of --initial-cluster under a new ID; form a cluster only if all are empty."
        ),
        Option(
            "initial-restore", .text, "",
            "Backup, etcd snapshot or archive from which --auto-join starts a new cluster; it may be the value of --archive-remote."
        ),
        Option(
            "initial-root-password-file", .text, "",
            "File with the password of root. A cluster that --auto-join founds starts with v3 authentication on."),
        Option(
            "advertise-client-urls", .urls, "http://localhost:2379",
            "Comma-separated URLs at which clients reach this member."),
        Option(
            "discovery", .text, "", .bootstrapOnly, "Discovery URL through which the initial members find each other."),
        Option(
            "discovery-fallback", .choice(["proxy", "exit"]), "proxy",
            "Action when the cluster at the discovery URL is full: run as a v2 proxy (proxy) or stop (exit)."),
        Option("discovery-proxy", .text, "", "HTTP proxy for requests to the discovery URL."),
        Option("discovery-srv", .text, "", .bootstrapOnly, "DNS domain whose SRV records list the initial members."),
        Option("discovery-srv-name", .text, "", "Suffix of the SRV service names used with --discovery-srv."),
        Option(
            "strict-reconfig-check", .boolean, "true", "Reject membership changes that would cause a loss of quorum."),
        Option(
            "pre-vote", .boolean, "true", .ignored("etclite always runs it"),
            "Run a pre-vote round before each election."),
        Option(
            "auto-compaction-retention", .text, "0",
            "Amount of v3 revisions to retain, in the unit set by --auto-compaction-mode; 0 disables automatic compaction."
        ),
        Option(
            "auto-compaction-mode", .text, "periodic",
            "Unit of --auto-compaction-retention: periodic (hours, or a duration such as 30m) or revision (a number of revisions)."
        ),
        Option(
            "v2-deprecation",
            .choice(["not-yet", "write-only", "write-only-skip-check", "write-only-drop-data", "gone"]),
            "not-yet",
            "Any stage after not-yet turns the v2 API off. With write-only and gone, a member that has v2 keys does not start."
        ),
    ]

    // etclite's own flags.
    private static let history: [Option] = [
        Option(
            "history-retention", .durationWithDays, "24h",
            "Time, such as 90m or 7d, for which every change is kept with its old and new value, deleted secrets included; 0 turns the history off."
        ),
        Option(
            "history-max-bytes", .size, "",
            "Maximum size of the history and its base snapshots, such as 10G or 512MiB; defaults to 10% of the volume, at most 16 GiB."
        ),
        Option(
            "archive-dir", .path, "",
            "Directory that receives base snapshots and log segments, for point-in-time recovery; members may share it."
        ),
        Option(
            "archive-remote", .text, "",
            "Remote of rclone, such as s3:backups/prod, that receives base snapshots and log segments."),
        Option(
            "archive-retention", .durationWithDays, "0s",
            "How far back --archive-dir must be restorable, such as 30d or 36h; older files are removed. 0 keeps everything."
        ),
        Option(
            "archive-interval", .durationWithDays, "60s", "Maximum time from a write until it is archived; at least 1s."
        ),
        Option(
            "archive-command", .text, "",
            "Shell command that is run for each base snapshot and log segment until it succeeds; %p is the file's path, %f its name in the archive. Each member runs it for its own files."
        ),
    ]

    // etclite's own flags, except for max-request-bytes.
    private static let limits: [Option] = [
        Option("max-request-bytes", .unsigned(.uint), "1572864", "Maximum size of a v3 request, in bytes."),
        Option(
            "io-threads", .text, "auto",
            "Number of threads for client connections, from 1 to 64. auto is half of the usable cores, at least 1 and at most 8."
        ),
        Option("max-connections", .unsigned(.uint), "16384", "Maximum number of concurrent client connections."),
        Option(
            "max-request-body-bytes", .size, "10485760",
            "Maximum size of the body of a v2 request, in bytes or with a unit, such as 10MiB."),
        Option(
            "max-header-bytes", .size, "1048576",
            "Maximum size of the request line and headers of an HTTP request, in bytes or with a unit, such as 64KiB."),
        Option(
            "memory-budget", .size, "",
            "Memory for clients and caches, such as 512MiB; at least 16MiB. Clients get half of it, or by default a quarter of the memory of the cgroup or the machine."
        ),
        Option("max-headers", .unsigned(.uint), "256", "Maximum number of header fields in an HTTP request."),
        Option(
            "header-timeout", .milliseconds, "10000",
            "Timeout for receiving the headers of an HTTP request, in milliseconds or with a unit, such as 10s."),
        Option(
            "body-timeout", .milliseconds, "60000",
            "Timeout for receiving the body of an HTTP request, in milliseconds or with a unit, such as 1m."),
        Option(
            "idle-timeout", .milliseconds, "300000",
            "Time after which an idle HTTP connection is closed, in milliseconds or with a unit, such as 5m."),
        Option(
            "max-pending-proposals", .unsigned(.uint), "16384",
            "Maximum number of writes that are replicated at once; further ones wait."),
    ]

    private static let security: [Option] = [
        Option(
            "cors", .origins, "*", "Comma-separated origins allowed to make cross-origin (CORS) requests; * allows all."
        ),
        Option(
            "host-whitelist", .list, "*",
            "Comma-separated host names accepted in the Host header over plain HTTP; * allows all."),
        Option("cert-file", .path, "", "TLS certificate file for the client ports."),
        Option("key-file", .path, "", "Private key file for --cert-file."),
        Option(
            "client-cert-file", .path, "",
            "Certificate file for a proxy's connections to the members, instead of --cert-file."),
        Option("client-key-file", .path, "", "Private key file for --client-cert-file."),
        Option(
            "trusted-ca-file", .path, "",
            "CA file that verifies client certificates; when set, TLS clients must present one."),
        Option("ca-file", .path, "", "Legacy equivalent of --trusted-ca-file with --client-cert-auth."),
        Option(
            "client-cert-auth", .boolean, "false",
            "Require TLS clients to present a certificate signed by a trusted CA."),
        Option("client-crl-file", .path, "", "Certificate revocation list (CRL) file for client certificates."),
        Option(
            "client-cert-allowed-cn", .list, "",
            "Accept only client certificates with one of these comma-separated common names."),
        Option(
            "client-cert-allowed-hostname", .list, "",
            "Accept only client certificates valid for one of these comma-separated host names."),
        Option("auto-tls", .boolean, "false", "Generate a self-signed certificate for the client ports."),
        Option("peer-cert-file", .path, "", "TLS certificate file for incoming and outgoing peer connections."),
        Option("peer-key-file", .path, "", "Private key file for --peer-cert-file."),
        Option(
            "peer-client-cert-file", .path, "",
            "Certificate file for outgoing peer connections, instead of --peer-cert-file."),
        Option("peer-client-key-file", .path, "", "Private key file for --peer-client-cert-file."),
        Option(
            "peer-trusted-ca-file", .path, "",
            "CA file that verifies peer certificates; when set, TLS peers must present one."),
        Option("peer-ca-file", .path, "", "Legacy equivalent of --peer-trusted-ca-file with --peer-client-cert-auth."),
        Option(
            "peer-client-cert-auth", .boolean, "false", "Require peers to present a certificate signed by a trusted CA."
        ),
        Option("peer-crl-file", .path, "", "Certificate revocation list (CRL) file for peer certificates."),
        Option(
            "peer-cert-allowed-cn", .list, "",
            "Accept only peer certificates with one of these comma-separated common names."),
        Option(
            "peer-cert-allowed-hostname", .list, "",
            "Accept only peer certificates valid for one of these comma-separated host names."),
        Option(
            "peer-auto-tls", .boolean, "false",
            "Generate a self-signed certificate for peer connections; the certificates of other members are then not verified."
        ),
        Option(
            "self-signed-cert-validity", .unsigned(.uint), "1",
            "Validity of the certificates generated by --auto-tls and --peer-auto-tls, in years."),
        Option(
            "cipher-suites", .list, "",
            "Comma-separated cipher suites to offer, by their Go names; TLS 1.3 always offers all of its own."),
        Option("tls-min-version", .choice(["TLS1.2", "TLS1.3"]), "TLS1.2", "Minimum TLS version: TLS1.2 or TLS1.3."),
        Option("tls-max-version", .choice(["TLS1.2", "TLS1.3"]), "TLS1.3", "Maximum TLS version: TLS1.2 or TLS1.3."),
        Option(
            "auth-token", .text, "simple",
            "Type of v3 authentication tokens: simple, or jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256,ttl=10m."),
        Option(
            "auth-token-ttl", .unsigned(.uint), "300",
            "Time after which an unused simple authentication token expires, in seconds."),
        Option(
            "open-v2-keys", .boolean, "false",
            "Allow unauthenticated access to the v2 keys while only v3 authentication is enabled."),
        Option(
            "open-v3-keys", .boolean, "false",
            "Allow unauthenticated access to the v3 keys while only v2 authentication is enabled."),
        Option(
            "legacy-auth", .boolean, "false",
            "For clients of etcd before 3.5.28: let anyone read members, status and alarms or renew a lease, "
                + "and any user compact or list leases."),
        Option(
            "bcrypt-cost", .unsigned(.uint), "10",
            "bcrypt cost of new passwords, from 4 to 31; each step doubles the time of a login."),
    ]

    private static let logging: [Option] = [
        Option("log-level", .text, "info", "Minimum level of log messages: debug, info, warn, error, panic or fatal."),
        Option("debug", .boolean, "false", "Same as --log-level=debug."),
        Option(
            "log-outputs", .list, "default",
            "Log destinations: default (stderr), or a comma-separated list of stderr, stdout, systemd/journal and file paths. Files are reopened on SIGHUP."
        ),
        Option(
            "logger", .text, "capnslog",
            "Log style by the name of etcd's logger: capnslog (text) or zap (same as --log-format=json)."),
        Option("log-package-levels", .text, "", .inert, "Log levels for individual packages."),
        Option(
            "log-format", .choice(["text", "console", "json"]), "text",
            "Log format: text (as etcd 3.4), json or console. It defaults to json with --log-level, --log-outputs or --enable-log-rotation."
        ),
        Option("enable-log-rotation", .boolean, "false", "Rotate the files of --log-outputs by size."),
        Option(
            "log-rotation-config-json", .text,
            #"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#,
            "Log rotation: the size of a file in MiB; the days and the number of rotated files to keep (0: all); local time in their names; gzip."
        ),
        Option(
            "enable-pprof", .boolean, "false", .ignored("etclite is not a Go program, and serves no /debug/pprof"),
            "Serve Go profiling data."),
        Option(
            "metrics", .text, "basic",
            "Detail of /metrics: basic, or extensive, which adds the latency of each v3 method."),
        Option("enable-grpc-gateway", .boolean, "true", "Also serve the v3 API as JSON over HTTP."),
    ]

    private static let proxy: [Option] = [
        Option(
            "proxy", .choice(["off", "readonly", "on"]), "off",
            "Run as a v2 proxy to a cluster instead of as a member: on, readonly (GET only) or off."),
        Option(
            "proxy-failure-wait", .unsigned(.uint), "5000",
            "Time for which the proxy skips an endpoint after a failed connection, in milliseconds."),
        Option(
            "proxy-refresh-interval", .unsigned(.uint), "30000",
            "Interval at which the proxy refreshes its list of endpoints, in milliseconds."),
        Option(
            "proxy-dial-timeout", .unsigned(.uint), "1000",
            "Timeout for the proxy to connect to a member, in milliseconds."),
        Option(
            "proxy-write-timeout", .unsigned(.uint), "5000",
            "Timeout for the proxy to send a request to a member, in milliseconds."),
        Option(
            "proxy-read-timeout", .unsigned(.uint), "0",
            "Timeout for each read of a member's response by the proxy, in milliseconds; 0 disables it, which watches need."
        ),
    ]
}
