/// Flags that a new configuration rarely needs: experimental, unsafe, and those of etcd 0.4.6.
extension OptionTable {
    static let experimental: [Option] = [
        Option(
            "force-new-cluster", .boolean, "false", in: .experimental,
            "Remove all other members from the cluster and treat this member's whole log as committed. For use after quorum is permanently lost; acts once, and again only after a start without it."
        ),
        Option("unsafe-no-fsync", .boolean, "false", .unsupported, in: .experimental, "Disable fsync."),
        Option(
            "experimental-enable-v2v3", .text, "", .unsupported, in: .experimental,
            "Serve the v2 API from the v3 store under this prefix."),
        Option(
            "experimental-initial-corrupt-check", .boolean, "false", in: .experimental,
            "Before serving clients, verify all keys against the state hash and compare it with the other members."),
        Option(
            "experimental-corrupt-check-time", .duration, "0s", in: .experimental,
            "Maximum interval between corruption checks across members; etclite always checks four times a second."),
        inert("experimental-backend-bbolt-freelist-type", .text, "array"),
        Option(
            "experimental-enable-lease-checkpoint", .boolean, "false", in: .experimental,
            "Preserve the remaining TTL of leases across leader changes and restarts."),
        Option(
            "experimental-enable-lease-checkpoint-persist", .boolean, "false", in: .experimental,
            "Same as --experimental-enable-lease-checkpoint; lease checkpoints are always persisted."),
        inert("experimental-compaction-batch-limit", .signed, "1000"),
        Option(
            "experimental-peer-skip-client-san-verification", .boolean, "false", in: .experimental,
            "Accept peer connections from addresses that are not among the subject alternative names of the peer's certificate."),
        Option(
            "experimental-watch-progress-notify-interval", .duration, "10m", in: .experimental,
            "Interval of progress notifications to idle v3 watches that request them; use 5s for kube-apiserver."),
        inert("experimental-warning-apply-duration", .duration, "100ms"),
        inert("experimental-memory-mlock", .boolean, "false"),
        inert("experimental-txn-mode-write-with-shared-buffer", .boolean, "true"),
        inert("experimental-bootstrap-defrag-threshold-megabytes", .unsigned(.uint), "0"),
        inert("experimental-max-learners", .signed, "1"),
        inert("experimental-downgrade-check-time", .duration, "5s"),
        inert("experimental-wait-cluster-ready-timeout", .duration, "5s"),
        inert("experimental-enable-distributed-tracing", .boolean, "false"),
        inert("experimental-distributed-tracing-address", .text, "localhost:4317"),
        inert("experimental-distributed-tracing-service-name", .text, "etcd"),
        inert("experimental-distributed-tracing-instance-id", .text, ""),
        inert("experimental-distributed-tracing-sampling-rate", .signed, "0"),
        Option(
            "experimental-compact-hash-check-enabled", .boolean, "false", in: .experimental,
            "Compare the members' state after compactions; etclite always does, as part of its continuous corruption check."),
        Option(
            "experimental-compact-hash-check-time", .duration, "1m", in: .experimental,
            "Maximum interval between state comparisons after compactions; etclite always checks four times a second."),
        inert("experimental-compaction-sleep-interval", .duration, "10ms"),
        inert("experimental-stop-grpc-service-on-defrag", .boolean, "false"),
        inert("experimental-warning-unary-request-duration", .duration, "300ms"),
        inert("experimental-snapshot-catchup-entries", .unsigned(.uint), "5000"),
        inert("backend-bbolt-freelist-type", .text, "map"),
        Option(
            "feature-gates", .text, "", in: .experimental,
            "Comma-separated Name=true or Name=false pairs. InitialCorruptCheck, LeaseCheckpoint and LeaseCheckpointPersist act like their --experimental flags; other gates have no effect."
        ),
    ]

    static let legacy: [Option] = [
        Option(
            "addr", .address, "", in: .legacy,
            "Client address (host:port) to advertise and, unless --bind-addr is set, to listen on."),
        Option("bind-addr", .bindAddress, "", in: .legacy, "Address (host or host:port) to listen on for clients."),
        Option(
            "peer-addr", .address, "", in: .legacy,
            "Peer address (host:port) to advertise and, unless --peer-bind-addr is set, to listen on."),
        Option("peer-bind-addr", .bindAddress, "", in: .legacy, "Address (host or host:port) to listen on for peers."),
        Option(
            "peers", .text, "", .bootstrapOnly, in: .legacy,
            "Comma-separated peer addresses (host:port) of an existing cluster to join."),
        Option(
            "peers-file", .path, "", .bootstrapOnly, in: .legacy,
            "File with the peer addresses of an existing cluster to join, separated by commas or newlines."),
        retired("peer-heartbeat-interval"), retired("peer-election-timeout"),
        retired("cluster-active-size"), retired("cluster-remove-delay"), retired("cluster-sync-interval"),
        retired("config"), retired("max-result-buffer"), retired("max-retry-attempts"), retired("retry-interval"),
        retired("cpuprofile"), retired("trace"), retired("graphite-host"),
        retired("http-read-timeout"), retired("http-write-timeout"),
        retired("force", .boolean), retired("f", .boolean), retired("snapshot", .boolean),
        retired("v", .boolean), retired("vv", .boolean), retired("vvv", .boolean),
    ]

    /// Alternative flag names: those of other etcd releases, and the short ones that 0.4.6 had already deprecated.
    static let aliases: [String: String] = [
        "log-output": "log-outputs", "watch-progress-notify-interval": "experimental-watch-progress-notify-interval",
        "initial-corrupt-check": "experimental-initial-corrupt-check", "corrupt-check-time": "experimental-corrupt-check-time",
        "compact-hash-check-enabled": "experimental-compact-hash-check-enabled",
        "compact-hash-check-time": "experimental-compact-hash-check-time",
        "C": "peers", "CF": "peers-file", "n": "name", "c": "addr", "cl": "bind-addr", "s": "peer-addr",
        "sl": "peer-bind-addr", "d": "data-dir", "m": "max-result-buffer", "r": "max-retry-attempts",
        "maxsize": "cluster-active-size", "snapshotCount": "snapshot-count", "clientCAFile": "ca-file",
        "clientCert": "cert-file", "clientKey": "key-file", "serverCAFile": "peer-ca-file",
        "serverCert": "peer-cert-file", "serverKey": "peer-key-file",
    ]

    private static func inert(_ name: String, _ kind: Option.Kind, _ defaultValue: String) -> Option {
        Option(name, kind, defaultValue, .inert, in: .experimental, "No effect.")
    }

    private static func retired(_ name: String, _ kind: Option.Kind = .text) -> Option {
        Option(name, kind, kind == .boolean ? "false" : "", .retired, in: .legacy, "No effect.")
    }
}
