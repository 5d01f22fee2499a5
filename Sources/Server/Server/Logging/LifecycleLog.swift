import Discovery
import GoCompat
import Logging
import OperatorText

/// Logs the steps of start-up and shutdown with the messages and fields of etcd 3.5.
struct LifecycleLog {
    let configuration: ServerConfiguration
    private let embed = Logger(label: "embed")

    func starting(isInitialised: Bool) {
        let entry = ZapEntry(
            "starting an etcd server",
            [
                "etcd-version": configuration.etcdVersion, "etclite-version": BuildVersion.etclite,
                "member-initialized": isInitialised, "name": configuration.name,
                "data-dir": configuration.dataDirectory,
                "member-dir": configuration.memberDirectory, "force-new-cluster": configuration.forceNewCluster,
                "heartbeat-interval": Duration.milliseconds(configuration.heartbeatMilliseconds),
                "election-timeout": Duration.milliseconds(configuration.electionMilliseconds),
                "snapshot-count": Int(clamping: configuration.snapshotCount),
                "initial-cluster-state": configuration.initialClusterState.rawValue,
            ])
        embed.log(.info, withURLs(entry))
    }

    func servingPeers(on url: EndpointURL) {
        embed.log(
            .info, ZapEntry("serving peer traffic", ["address": url.hostAndPort]),
            classic: "listening for peers on \(url.hostAndPort)")
    }

    /// The member's files are open, and it may still have to wait for a quorum.
    func opened(member: UInt64) {
        embed.log(
            .info, withURLs(ZapEntry("now serving peer/client/metrics", ["local-member-id": GoFormat.hex(member)])))
        for url in configuration.listenMetricsURLs {
            embed.log(.info, ZapEntry("serving metrics", ["address": url.text]))
        }
    }

    func ready() {
        embed.info("ready to serve client requests")
        for url in configuration.listenClientURLs {
            let address = url.hostAndPort
            let isEncrypted = url.scheme.isEncrypted
            let message =
                "serving client traffic " + (isEncrypted ? "securely" : "insecurely; this is strongly discouraged!")
            embed.log(
                isEncrypted ? .info : .notice, ZapEntry(message, ["traffic": "grpc+http", "address": address]),
                classic: isEncrypted
                    ? "serving client requests on \(address)"
                    : "serving insecure client requests on \(address), this is strongly discouraged!", isAwaited: true)
        }
    }

    func closing(signal: String) {
        Logger(label: "pkg/osutil").log(
            .notice, ZapEntry("received signal; shutting down", ["signal": signal]),
            classic: "received \(signal) signal, shutting down...")
        embed.log(.info, shutdownEntry("closing etcd server"))
    }

    func closed() { embed.log(.info, shutdownEntry("closed etcd server")) }

    private func shutdownEntry(_ message: String) -> ZapEntry {
        ZapEntry(
            message,
            [
                "name": configuration.name, "data-dir": configuration.dataDirectory,
                "advertise-peer-urls": configuration.initialAdvertisePeerURLs.map(\.text),
                "advertise-client-urls": configuration.advertiseClientURLs.map(\.text),
            ])
    }

    private func withURLs(_ entry: ZapEntry) -> ZapEntry {
        var entry = entry
        entry.add("initial-advertise-peer-urls", configuration.initialAdvertisePeerURLs.map(\.text))
        entry.add("listen-peer-urls", configuration.listenPeerURLs.map(\.text))
        entry.add("advertise-client-urls", configuration.advertiseClientURLs.map(\.text))
        entry.add("listen-client-urls", configuration.listenClientURLs.map(\.text))
        entry.add("listen-metrics-urls", configuration.listenMetricsURLs.map(\.text))
        return entry
    }
}
