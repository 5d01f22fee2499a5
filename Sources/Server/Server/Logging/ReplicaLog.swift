import Codec
import GoCompat
import Logging
import PeerTransport
import Raft
import ReplicaCore
import Replication
import Synchronization

/// Logs the replica's events, in etcd's wording where etcd has an equivalent line.
final class ReplicaLog: Sendable {
    private let server = Logger(label: "etcdserver")
    private let membership = Logger(label: "etcdserver/membership")
    private let raft = Logger(label: "raft")
    private let node = Logger(label: "raft.node")
    private let storage = Logger(label: "storage")
    /// The last known leader, for the "lost leader" line.
    private let leader = Mutex<MemberID?>(nil)
    /// Known from the first event of a start on.
    private let identity = Mutex<(member: MemberID, cluster: ClusterID)>((.none, ClusterID(0)))

    func write(_ event: PeerLogEvent) { PeerLog(local: identity.withLock(\.member)).write(event) }

    /// Logs an event whose first fields are the IDs of the cluster and of this member.
    private func write(
        _ message: String, _ fields: KeyValuePairs<String, any ZapValue> = [:], to logger: Logger,
        level: Logger.Level = .info,
        classic: String? = nil, isAwaited: Bool = false, line: UInt = #line
    ) {
        let (member, cluster) = identity.withLock { $0 }
        var entry = ZapEntry(message, ["cluster-id": cluster, "local-member-id": member])
        for (name, value) in fields { entry.add(name, value) }
        logger.log(level, entry, classic: classic, isAwaited: isAwaited, line: line)
    }

    /// Logs a line about the leader, which etcd 3.5 has in its `raft` logger with this prefix.
    private func writeLeader(_ text: String) { node.log(.info, ZapEntry("raft.node: " + text), classic: text) }

    func write(_ notice: ReplicaLogEvent) {
        switch notice {
        case .founded(let member, let cluster), .joining(let member, let cluster):
            identity.withLock { $0 = (member, cluster) }
            write("starting local member", to: server, classic: "starting member \(member) in cluster \(cluster)")
        case .restarting(let member, let cluster, let commit, let version):
            identity.withLock { $0 = (member, cluster) }
            write(
                "restarting local member", ["commit-index": commit], to: server,
                classic: "restarting member \(member) in cluster \(cluster) at commit index \(commit)")
            guard !version.isEmpty else { return }
            write(
                "set cluster version from store", ["cluster-version": Self.majorMinor(version)], to: membership,
                classic: "set the cluster version to \(Self.majorMinor(version)) from store")
            writeCapabilities(version)
        case .treeRebuilt(let index):
            storage.warning("tree.db was missing; rebuilding it from the log, from index \(index)")
        case .verifyingStateDatabase(let file):
            storage.warning(
                "the WAL of \(file) is corrupt or lost; the file's contents are checked against the state hash")
        case .tornTail(let file, let frames):
            storage.warning(
                "\(file) ends in \(frames) frames of an incomplete transaction, as after a crash during a write; truncating them"
            )
        case .electionStarted(let member, let term): raft.info("\(member) is starting a new election at term \(term)")
        case .becameLeader(let member, let term):
            raft.info("\(member) became leader at term \(term)")
            writeLeader("\(member) elected leader \(member) at term \(term)")
        case .core(let member, let event): write(event, of: member)
        case .v2AuthEnabled(let guestHasFullAccess):
            server.notice("auth: enabled auth")
            server.notice("auth: if v3 authentication is off, the v3 keys are closed unless --open-v3-keys is set")
            if guestHasFullAccess {
                server.warning(
                    "unauthenticated requests can still read and write all v2 keys, because the guest role has /*; revoke that once all clients authenticate"
                )
            }
        case .v2AuthDisabled: server.notice("auth: disabled auth")
        case .v3AuthEnabled:
            server.log(.notice, ZapEntry("enabled authentication"), classic: "auth: enabled auth of the v3 API")
            server.notice("auth: if v2 authentication is off, the v2 keys are closed unless --open-v2-keys is set")
        case .v3AuthDisabled:
            server.log(.notice, ZapEntry("disabled authentication"), classic: "auth: disabled auth of the v3 API")
        case .comparison(let finding, let marker): ComparisonLog.write(finding, marker: marker, to: server)
        case .stateSuspected(let reason):
            server.warning("checking the state of this member, which feeds no backup or archive meanwhile: \(reason)")
        case .stateSound: server.notice("the state of this member matches its hash")
        case .divergedEarlier(let marker):
            server.error("this member has diverged from the majority; \(ComparisonLog.consequence(marker: marker))")
        case .divergenceNotRecorded(let reason):
            server.error(
                "\(reason); after a restart this member would serve until it is compared again, so do not restart it")
        case .changeRejected(let reason): server.warning("rejecting the member change: \(reason)")
        case .forcedNewCluster(let member, let cluster, let commit, let isChanged):
            identity.withLock { $0 = (member, cluster) }
            if isChanged {
                server.notice("forcing restart of member \(member) in cluster \(cluster) at commit index \(commit)")
            }
            server.warning(
                "--force-new-cluster made this member the only one in its cluster; it is ignored from now on, until a start without it"
            )
        case .forceIgnored(let marker):
            server.warning(
                "--force-new-cluster is ignored, because it acts only once; remove the flag. To force a new cluster again, stop this member, remove \(marker), and start it with the flag"
            )
        case .assumedCommitted(let tail):
            server.warning(
                "\(tail); --force-new-cluster treats the whole log as committed, unacknowledged writes included")
        case .memberRemoved(let member, let cluster):
            write(
                "removed member", ["removed-remote-peer-id": member], to: membership,
                classic: "removed member \(member) from cluster \(cluster)")
        case .removed:
            let reason = "the member has been permanently removed from the cluster"
            server.log(.error, ZapEntry("server error", ["error": reason]), classic: reason)
            server.log(
                .error, ZapEntry("data-dir used by this member must be removed"),
                classic: "the data-dir used by this member must be removed.")
        case .memberAdded(let member, let peerURLs, let isLearner, let cluster):
            write(
                "added member",
                ["added-peer-id": member, "added-peer-peer-urls": peerURLs, "added-peer-is-learner": isLearner],
                to: membership,
                classic: "added member \(member) [\(peerURLs.joined(separator: " "))] to cluster \(cluster)")
        case .memberUpdated(let member, let peerURLs):
            write(
                "updated member", ["updated-remote-peer-id": member, "updated-remote-peer-urls": peerURLs],
                to: membership)
        case .memberPromoted(let member): write("promote member", ["promoted-member-id": member], to: membership)
        case .formatRaised(let format):
            write("finalized the upgrade", ["format": format], to: membership, level: .notice)
        case .clusterVersionSet(let version, let before):
            let old = Self.majorMinor(before)
            let new = Self.majorMinor(version)
            if before.isEmpty {
                write(
                    "set initial cluster version", ["cluster-version": new], to: membership, level: .notice,
                    classic: "set the initial cluster version to \(new)")
            } else {
                write(
                    "updated cluster version", ["from": old, "to": new], to: membership, level: .notice,
                    classic: "updated the cluster version from \(old) to \(new)")
            }
            writeCapabilities(version)
        case .published(let name, let clientURLs, let cluster):
            let attributes = "{Name:\(name) ClientURLs:[\(clientURLs.joined(separator: " "))]}"
            write(
                "published local member to cluster through raft", ["local-member-attributes": attributes], to: server,
                classic: "published \(attributes) to cluster \(cluster)", isAwaited: true)
        case .logCompacted(let index):
            storage.log(
                .info, ZapEntry("compacted Raft logs", ["compact-index": index]),
                classic: "log compaction: cutting the log up to index \(index)")
        case .storeCompacted(let revision, let nanoseconds):
            let fields: KeyValuePairs<String, any ZapValue> = [
                "compact-revision": Int(revision), "took": Duration.nanoseconds(nanoseconds),
            ]
            storage.log(.info, ZapEntry("finished scheduled compaction", fields))
        case .slowApply(let index, let operation, let nanoseconds, let expected):
            let fields: KeyValuePairs<String, any ZapValue> = [
                "took": Duration.nanoseconds(nanoseconds), "expected-duration": Duration.nanoseconds(expected),
                "prefix": "",
                "request": "index:\(index) op:\(operation)", "response": "",
            ]
            server.log(.warning, ZapEntry("apply request took too long", fields))
        case .history(let text, let isWarning):
            Logger(label: "history").log(level: isWarning ? .warning : .info, "\(text)")
        case .backupMayBeStale:
            storage.warning(
                "a hot backup may lack acknowledged writes, because no quorum confirmed it; back up a healthy member too"
            )
        case .backupFailed(let reason): storage.error("a hot backup failed: \(reason)")
        case .largeDeletionStarted(let keys):
            storage.info("writing the deletion of \(keys) keys to tree.db; puts beyond the write buffer wait meanwhile")
        case .largeDeletionFinished(let keys, let nanoseconds):
            storage.info("wrote the deletion of \(keys) keys to tree.db in \(nanoseconds / 1_000_000) ms")
        case .scanFailed(let reason): storage.warning("directory listing or history scan failed: \(reason)")
        case .snapshotFailed(let reason): storage.warning("a snapshot failed: \(reason)")
        case .snapshotInstalling(let index):
            raft.log(
                .info, ZapEntry("applying snapshot", ["incoming-leader-snapshot-index": index]),
                classic: "applying snapshot at index \(index)...")
        case .snapshotInstalled(let index):
            raft.log(
                .info, ZapEntry("applied snapshot", ["incoming-leader-snapshot-index": index]),
                classic: "raft applied incoming snapshot at index \(index)")
        case .checkpointBlocked(let file, let bytes, let holders):
            let holder =
                holders.isEmpty
                ? "a backup, a snapshot or a process in another container" : holders.joined(separator: ", ")
            let advice = "the WAL grows until that ends, and may fill the disk. End the reader if it is idle"
            storage.warning(
                "\(file)-wal has grown to \(bytes >> 20) MiB because \(holder) keeps a read transaction open; \(advice)"
            )
        case .diskFull: storage.error("no space left on the device: writes are rejected until space is freed")
        case .fileLocked(let file, let holders):
            let holder = holders.isEmpty ? "another program" : holders.joined(separator: ", ")
            storage.error("\(holder) has a write transaction open on \(file); end it: writes are rejected until then")
        case .filesRemoved(let directory):
            let advice =
                "If only a -wal or -shm file is gone, its contents are saved: end any sqlite3 session and restart the server. "
                + "Otherwise put the file back, or read the keys from this process before it ends"
            storage.error(
                "\(directory), or a file in it, was removed while the server runs, or replaced: writes are rejected. \(advice)"
            )
        case .diskHangs(let file):
            let name = file == .log ? "log.db" : "tree.db"
            let advice = "check the device, and whether its file system is frozen"
            storage.error("the disk of \(name) does not answer; \(advice)")
        case .lagging:
            storage.error("this member lags far behind the others; check its disk, CPU and network")
        case .unheard:
            storage.error("the leader does not hear this member; check the network between them")
        case .leftService:
            storage.warning(
                "this member is out of service, and closes its clients' connections; GET /health for the reason")
        case .returnedToService: storage.notice("this member is in service again")
        case .storeFillsDisks(let bytes):
            let advice =
                "delete keys and run etclitectl compaction, or enlarge the volumes, or remove other files from them"
            storage.warning("raising the NOSPACE alarm: the disks allow a store of \(bytes) bytes; \(advice)")
        case .storeExemptFromCap(let bytes):
            let text =
                "this store is exempt from the default quota of \(bytes) bytes, because it was near or above that size, so a "
                + "large deletion or a snapshot may not fit on the volume; enlarge the volume to more than three times the "
                + "store and restart, or shrink the store and set --quota-backend-bytes=\(bytes)"
            storage.warning("\(text)")
        case .recovered: storage.notice("this member has recovered: writes are accepted")
        }
    }

    private func writeCapabilities(_ version: String) {
        Logger(label: "etcdserver/api").log(
            .info, ZapEntry("enabled capabilities for version", ["cluster-version": Self.majorMinor(version)]),
            classic: "enabled capabilities for version \(Self.majorMinor(version))")
    }

    private static func majorMinor(_ version: String) -> String {
        version.split(separator: ".").prefix(2).joined(separator: ".")
    }

    private func write(_ event: CoreLogEvent, of member: MemberID) {
        switch event {
        case .preVoteStarted(let term): raft.info("\(member) is starting a new election at term \(term)")
        case .electionStarted(let term): raft.info("\(member) became candidate at term \(term)")
        case .becameLeader: break
        case .becameFollower(let term, _): raft.info("\(member) became follower at term \(term)")
        case .leaderChanged(let term, let new):
            let old = leader.withLock { exchange(&$0, with: new == .none ? nil : new) }
            if let old, new != old { writeLeader("\(member) lost leader \(old) at term \(term)") }
            // The `becameLeader` event has already logged this member's own election.
            if new != .none, new != member { writeLeader("\(member) elected leader \(new) at term \(term)") }
        case .lostQuorum(let term):
            raft.warning("\(member) stepped down to follower at term \(term) since quorum is not active")
        case .configurationChanged(let configuration, let index):
            let voters = configuration.voters.map(\.description).joined(separator: " ")
            raft.info("\(member) switched to configuration voters=(\(voters)) at index \(index)")
        case .transferStarted(let target):
            write(
                "leadership transfer starting", ["current-leader-member-id": member, "transferee-member-id": target],
                to: raft,
                classic: "\(member) starts leadership transfer to \(target)")
        case .transferFailed(let target): raft.warning("\(member) aborted the leadership transfer to \(target)")
        }
    }
}

extension MemberID: ZapValue {
    package var zapJSON: String { description.zapJSON }
}

extension ClusterID: ZapValue {
    package var zapJSON: String { description.zapJSON }
}

extension Index: ZapValue {
    package var zapJSON: String { description }
}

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
                "\(describe(difference, "a peer")), and neither has a majority; it raises CORRUPT and rejects clients. \(advice)"
            )
        case .resolved: log.notice("the state of this member is no longer disputed; it serves clients again")
        case .peerStatus(let member, .serving): log.notice("member \(member) no longer raises CORRUPT")
        case .peerStatus(let member, .disputed):
            log.error(
                "member \(member) raises CORRUPT: its state differs from a peer's, and neither has a majority; see its log"
            )
        case .peerStatus(let member, .outvoted):
            log.error(
                "member \(member) raises CORRUPT: its state differs from the majority's; both sides check their files")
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
