/// Flags that a new configuration rarely needs: experimental, unsafe, and those of etcd 0.4.6.
extension OptionTable {
    static let experimental: [Option] = [
        Option(
            "force-new-cluster", .boolean, "false",
            "Remove all other members from the cluster and treat this member's whole log as committed. For use after quorum is permanently lost; acts once, and again only after a start without it."
        ),
        Option("unsafe-no-fsync", .boolean, "false", .ignored("etclite syncs every write"), "Disable fsync."),
        Option(
            "enable-v2v3", .text, "",
            .ignored("the v2 API has its own keys, and does not see those under this v3 prefix"),
            "Serve the v2 API from the v3 store under this prefix."),
        Option(
            "initial-corrupt-check", .boolean, "false",
            "Before serving clients, verify all keys against the state hash and compare it with the other members."),
        Option(
            "corrupt-check-time", .duration, "0s",
            "Maximum interval between corruption checks across members; etclite always checks four times a second."),
        Option(
            "enable-lease-checkpoint", .boolean, "false",
            "Preserve the remaining TTL of leases across leader changes and restarts."),
        Option(
            "enable-lease-checkpoint-persist", .boolean, "false",
            "Same as --enable-lease-checkpoint; lease checkpoints are always persisted."),
        Option(
            "peer-skip-client-san-verification", .boolean, "false",
            "Accept peer connections from addresses that are not among the subject alternative names of the peer's certificate."
        ),
        Option(
            "watch-progress-notify-interval", .duration, "10m",
            "Interval of progress notifications to idle v3 watches that request them; use 5s for kube-apiserver."),
        Option(
            "warning-apply-duration", .duration, "100ms",
            "Log a warning for a read that takes longer, and for a write that takes longer to apply."),
        Option(
            "warning-unary-request-duration", .duration, "300ms",
            "Log a warning for a request that takes longer from its arrival until its response is sent."),
        Option("memory-mlock", .boolean, "false", "Lock the server's memory, so that it is never swapped out."),
        Option(
            "bootstrap-defrag-threshold-megabytes", .unsigned(.uint), "0",
            "Defragment at startup if that frees at least this many megabytes; 0 leaves it to the background."),
        Option("max-learners", .signed, "1", "Maximum number of learners in the cluster."),
        Option(
            "snapshot-catchup-entries", .unsigned(.uint64), "5000",
            "Number of entries that a compaction of the Raft log retains for slow followers; a large store retains more."
        ),
        Option(
            "set-member-localaddr", .boolean, "false",
            "Connect to peers from the first IP address of --initial-advertise-peer-urls that is not a loopback address."
        ),
        Option(
            "compact-hash-check-enabled", .boolean, "false",
            "Compare the members' state after compactions; etclite always does, as part of its continuous corruption check."
        ),
        Option(
            "compact-hash-check-time", .duration, "1m",
            "Maximum interval between state comparisons after compactions; etclite always checks four times a second."),
        Option(
            "stop-grpc-service-on-defrag", .boolean, "false",
            "Keep clients away from a member that a defragmentation blocks; etclite keeps serving during one."),
        Option(
            "feature-gates", .featureGates, "",
            "Comma-separated Name=true or Name=false pairs. The names are AllAlpha, AllBeta, "
                + FeatureGates.all.map(\.name).joined(separator: ", ") + "."),
        tracing("enable-distributed-tracing", .boolean, "false"),
        tracing("distributed-tracing-address", .text, "localhost:4317"),
        tracing("distributed-tracing-service-name", .text, "etcd"),
        tracing("distributed-tracing-instance-id", .text, ""),
        tracing("distributed-tracing-sampling-rate", .signed, "0"),
        inert("backend-bbolt-freelist-type", .text, "map"),
        inert("compaction-batch-limit", .signed, "1000"),
        inert("compaction-sleep-interval", .duration, "10ms"),
        inert("txn-mode-write-with-shared-buffer", .boolean, "true"),
        inert("downgrade-check-time", .duration, "5s"),
        inert("wait-cluster-ready-timeout", .duration, "5s"),
    ]

    static let legacy: [Option] = [
        Option(
            "addr", .address, "",
            "Client address (host:port) to advertise and, unless --bind-addr is set, to listen on."),
        Option("bind-addr", .bindAddress, "", "Address (host or host:port) to listen on for clients."),
        Option(
            "peer-addr", .address, "",
            "Peer address (host:port) to advertise and, unless --peer-bind-addr is set, to listen on."),
        Option("peer-bind-addr", .bindAddress, "", "Address (host or host:port) to listen on for peers."),
        Option(
            "peers", .text, "", .bootstrapOnly,
            "Comma-separated peer addresses (host:port) of an existing cluster to join."),
        Option(
            "peers-file", .path, "", .bootstrapOnly,
            "File with the peer addresses of an existing cluster to join, separated by commas or newlines."),
        retired("peer-heartbeat-interval"), retired("peer-election-timeout"),
        retired("cluster-active-size"), retired("cluster-remove-delay"), retired("cluster-sync-interval"),
        retired("config"), retired("max-result-buffer"), retired("max-retry-attempts"), retired("retry-interval"),
        retired("cpuprofile"), retired("trace"), retired("graphite-host"),
        retired("http-read-timeout"), retired("http-write-timeout"), retired("test.coverprofile"),
        retired("test.outputdir"),
        retired("force", .boolean), retired("f", .boolean), retired("snapshot", .boolean),
        retired("v", .boolean), retired("vv", .boolean), retired("vvv", .boolean),
    ]

    /// Alternative flag names: those of other etcd releases, and the short ones that 0.4.6 had already deprecated.
    static let aliases: [String: String] = [
        "log-output": "log-outputs", "snapshot-catch-up-entries": "snapshot-catchup-entries",
        "C": "peers", "CF": "peers-file", "n": "name", "c": "addr", "cl": "bind-addr", "s": "peer-addr",
        "sl": "peer-bind-addr", "d": "data-dir", "m": "max-result-buffer", "r": "max-retry-attempts",
        "maxsize": "cluster-active-size", "snapshotCount": "snapshot-count", "clientCAFile": "ca-file",
        "clientCert": "cert-file", "clientKey": "key-file", "serverCAFile": "peer-ca-file",
        "serverCert": "peer-cert-file", "serverKey": "peer-key-file",
    ]

    private static func inert(_ name: String, _ kind: Option.Kind, _ defaultValue: String) -> Option {
        Option(name, kind, defaultValue, .inert, "No effect.")
    }

    private static func tracing(_ name: String, _ kind: Option.Kind, _ defaultValue: String) -> Option {
        Option(name, kind, defaultValue, .ignored("etclite sends no traces"), "OpenTelemetry tracing.")
    }

    private static func retired(_ name: String, _ kind: Option.Kind = .text) -> Option {
        Option(name, kind, kind == .boolean ? "false" : "", .retired, "No effect.")
    }
}
