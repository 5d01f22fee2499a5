import Codec
import Logging
import Raft
import Replication

/// The log lines of the state comparison between members.
enum ComparisonLog {
    /// - Parameter marker: the path of the divergence marker.
    static func write(_ finding: StateFinding, marker: String, to log: Logger) {
        switch finding {
        case .diverged(let difference):
            log.error("\(describe(difference, "the majority")); \(consequence(marker: marker))")
        case .outvoted(let difference):
            log.error("\(describe(difference, "the majority")); it rejects clients while both sides check their files")
        case .disputed(let difference):
            let advice =
                "Start the missing members; if there are none, stop all members, compare them with etcliteutl, "
                + "and start the correct one with --force-new-cluster"
            log.error(
                "\(describe(difference, "a peer")), and neither has a majority; it raises CORRUPT and rejects clients. \(advice)")
        case .resolved: log.notice("the state of this member is no longer disputed; it serves clients again")
        case .peerStatus(let member, .serving): log.notice("member \(member) no longer raises CORRUPT")
        case .peerStatus(let member, .disputed):
            log.error("member \(member) raises CORRUPT: its state differs from a peer's, and neither has a majority; see its log")
        case .peerStatus(let member, .outvoted):
            log.error("member \(member) raises CORRUPT: its state differs from the majority's; both sides check their files")
        case .peerStatus(let member, .diverged):
            log.error("member \(member) raises CORRUPT: its state differs from the majority's; see its log")
        }
    }

    static func consequence(marker: String) -> String {
        "it raises CORRUPT and rejects clients as long as \(marker) exists. "
            + "Its state matches its own hash, so it is kept. To take the majority's instead, stop this member, "
            + "move member/tree.db* out of its data directory, and start it again"
    }

    private static func describe(_ difference: StateDifference, _ others: String) -> String {
        let peers = difference.peers.map(\.description).joined(separator: ", ")
        let first = (difference.lastEqual?.value ?? 0) + 1
        let parts = difference.parts.joined(separator: ", ")
        return "the state of this member differs from that of \(others) (\(peers)) in \(parts); "
            + "the difference arose in the index range \(first) to \(difference.firstDiffering)"
    }
}
