import Testing

@testable import Server

@Suite("Settings in the style of common installers are accepted")
struct DeploymentSettingsTests {
    private static let encrypted = """
        --listen-client-urls=https://127.0.0.1:2379 --advertise-client-urls=https://127.0.0.1:2379 \
        --listen-peer-urls=https://127.0.0.1:2380 --initial-advertise-peer-urls=https://127.0.0.1:2380 \
        --cert-file=/c --key-file=/k --trusted-ca-file=/t --client-cert-auth=true \
        --peer-cert-file=/c --peer-key-file=/k --peer-trusted-ca-file=/t --peer-client-cert-auth=true
        """

    private func expectAccepted(_ result: LaunchResult, sourceLocation: SourceLocation = #_sourceLocation) {
        #expect(result.code == nil, "\(result.stderr)", sourceLocation: sourceLocation)
        #expect(
            result.notices.filter { $0.contains("unknown") || $0.contains("unrecognized") } == [],
            sourceLocation: sourceLocation)
    }

    @Test(arguments: [
        // kubeadm, with etcd 3.5 and 3.6
        encrypted + " --experimental-initial-corrupt-check=true --experimental-watch-progress-notify-interval=5s",
        encrypted
            + " --feature-gates=InitialCorruptCheck=true --watch-progress-notify-interval=5s --snapshot-count=10000",
        // Talos
        encrypted + " --auto-tls=false --peer-auto-tls=false --experimental-compact-hash-check-enabled=true",
        // envtest
        "--listen-peer-urls=http://localhost:0 --unsafe-no-fsync=true",
        "--max-txn-ops=100000 --max-request-bytes=104857600 --listen-metrics-urls= --cors=",
        "--max-txn-ops=18446744073709551615 --max-request-bytes=18446744073709551615 --etcd-version=3.6.0-rc.1",
    ])
    func commandLineIsAccepted(line: String) {
        expectAccepted(LaunchResult(line.split(separator: " ").map(String.init)))
    }

    @Test func variablesAreAccepted() {
        let variables = [
            "AUTO_COMPACTION_MODE": "revision", "AUTO_COMPACTION_RETENTION": "1000",
            "QUOTA_BACKEND_BYTES": "4294967296",
            "SNAPSHOT_COUNT": "50000", "ENABLE_V2": "true", "PROXY": "off", "METRICS": "basic",
            "MAX_REQUEST_BYTES": "1572864",
            "EXPERIMENTAL_INITIAL_CORRUPT_CHECK": "True", "EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL": "5s",
            "ENABLE_GRPC_GATEWAY": "true", "EXPERIMENTAL_MAX_LEARNERS": "3", "SOCKET_REUSE_ADDRESS": "true",
            "EXPERIMENTAL_WARNING_APPLY_DURATION": "200ms", "ENABLE_PPROF": "true", "UNSAFE_NO_FSYNC": "true",
        ]
        expectAccepted(
            LaunchResult([], environment: Dictionary(uniqueKeysWithValues: variables.map { ("ETCD_" + $0, $1) })))
    }

    @Test("A file like that of k3s and RKE2")
    func fileWithNestedBlocksIsAccepted() {
        let text = """
            advertise-client-urls: https://127.0.0.1:2379
            client-transport-security: &tls {cert-file: /c, client-cert-auth: true, key-file: /k, trusted-ca-file: /t}
            election-timeout: 5000
            experimental-initial-corrupt-check: true
            experimental-snapshot-catch-up-entries: 100
            experimental-watch-progress-notify-interval: 5000000000
            heartbeat-interval: 500
            listen-client-http-urls: https://127.0.0.1:2382
            listen-client-urls: https://127.0.0.1:2379
            listen-metrics-urls: http://127.0.0.1:2381
            listen-peer-urls: https://127.0.0.1:2380
            log-outputs:
            - stderr
            logger: zap
            peer-transport-security: {<<: *tls, allowed-cn: ~}
            socket-options: {reuse-address: true, reuse-port: true}
            """
        let result = LaunchResult(["--config-file=c"], hostEnvironment: .memory(files: ["c": text]))
        expectAccepted(result)
        let configuration = result.configuration
        #expect(configuration.httpLimits.reusesPort && configuration.replica.retainedEntries == 100)
        #expect(configuration.peerTLS.requiresCertificate && configuration.httpOnlyURLs.map(\.port) == [2382])
    }
}
