import GoCompat
import Logging
import PeerTransport
import Raft

/// Logs the events of the peer transport, in the form of etcd 3.5 where it has an equivalent line.
///
/// The entry point of Bitnami's image decides from these lines whether a restarted member still belongs to its cluster.
struct PeerLog {
    let local: MemberID
    private let logger = Logger(label: "rafthttp")

    func write(_ event: PeerLogEvent) {
        let level = event.severity
        func write(_ message: String, _ fields: KeyValuePairs<String, any ZapValue>, isAwaited: Bool = false) {
            logger.log(level, ZapEntry(message, fields), classic: event.text, isAwaited: isAwaited)
        }
        switch event {
        case .active(let peer):
            write("peer became active", ["peer-id": peer])
            let fields: KeyValuePairs<String, any ZapValue> = ["local-member-id": local, "remote-peer-id": peer]
            logger.log(level, ZapEntry("established TCP streaming connection with remote peer", fields))
        case .inactive(let peer, let reason):
            let fields: KeyValuePairs<String, any ZapValue> = [
                "local-member-id": local, "remote-peer-id": peer, "error": reason,
            ]
            logger.log(level, ZapEntry("lost TCP streaming connection with remote peer", fields))
            write("peer became inactive (message send to peer failed)", ["peer-id": peer, "error": reason])
        case .rejected(let handshake, let rejection, let identity) where rejection.reason == .clusterMismatch:
            write(
                "request cluster ID mismatch",
                [
                    "local-member-id": local, "local-member-cluster-id": identity.cluster,
                    "remote-peer-server-name": handshake.from, "remote-peer-cluster-id": handshake.cluster,
                ])
        // A member dials itself while it replays the entries of a predecessor with its URL. Bitnami would delete its
        // data for this line.
        case .rejected(let handshake, let rejection, let identity)
        where rejection.reason == .toMismatch && handshake.from != identity.member:
            write(
                "ignored streaming request; ID mismatch",
                [
                    "local-member-id": local, "remote-peer-id-header": handshake.to,
                    "remote-peer-id-from": handshake.from,
                    "cluster-id": identity.cluster,
                ], isAwaited: true)
        case .rejectedBy(let peer, let rejection, let cluster, let identity) where rejection.reason == .clusterMismatch:
            write(
                "request sent was ignored by remote peer due to cluster ID mismatch",
                [
                    "remote-peer-id": peer, "remote-peer-cluster-id": cluster, "local-member-id": local,
                    "local-member-cluster-id": identity.cluster, "error": "cluster ID mismatch",
                ], isAwaited: true)
            logger.warning(
                """
                peer \(peer) belongs to another cluster, so this member never joins it. Each restore makes a new cluster: if \
                one has missed either host, stop that host, move its data away, and restore or replace it
                """)
        case .snapshotSending(let peer, let position, let bytes):
            write(
                "sending database snapshot",
                ["snapshot-index": position.index, "remote-peer-id": peer, "bytes": Int(clamping: bytes)])
        case .snapshotSent(let peer, let position, .delivered):
            write("sent database snapshot", ["snapshot-index": position.index, "remote-peer-id": peer])
        case .snapshotReceived(let peer, let position, let bytes):
            write(
                "received and saved database snapshot",
                [
                    "local-member-id": local, "remote-snapshot-sender-id": peer,
                    "incoming-snapshot-index": position.index,
                    "incoming-snapshot-size-bytes": Int(clamping: bytes),
                ])
        default: logger.log(level: level, "\(event.text)")
        }
    }
}
