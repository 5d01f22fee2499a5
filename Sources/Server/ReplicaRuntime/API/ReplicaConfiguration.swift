import Codec
import PeerTransport
import Raft
import ReplicaCore
import Storage
import TLS

/// The server settings that the replica needs.
package struct ReplicaConfiguration: Sendable {
    package var name: String
    package var peerURLs: [String]
    /// The default of `peerURLs`.
    static let defaultPeerURL = "http://localhost:2380"
    package var clientURLs: [String]
    /// The identity for a new data directory. An existing directory stores its own.
    package var member: MemberID
    package var cluster: MemberID
    /// The initial members for a new data directory. Empty means this member only.
    package var initialMembers: [Member] = []
    /// Whether a new data directory starts with an empty log and catches up from the existing members.
    package var isJoining = false
    /// The members that a joining member connects to.
    package var joinPeers: [Member] = []
    /// `--force-new-cluster`: turns an existing data directory into a single-member cluster.
    package var forcesNewCluster = false
    package var serverVersion = "3.4.23"
    package var minimumClusterVersion = ClusterVersion.minimum.text
    /// `--strict-reconfig-check`.
    package var isStrict = true
    /// Derives the ID of a new member from its peer URLs and the time in seconds since 1970 UTC.
    package var makeMemberID: @Sendable ([String], Int64) -> MemberID = { _, time in MemberID(UInt64(bitPattern: time)) }
    /// The number of entries between two log compactions.
    package var snapshotCount: UInt64 = 100_000
    /// The number of v2 events retained for watches with a past `waitIndex`.
    package var historyEvents = 1000
    /// The limit for pending proposals. Further ones are rejected.
    package var maxPendingProposals = 16384
    /// The limit for the payloads of pending proposals. A single proposal may be larger.
    package var maxPendingProposalBytes = 128 << 20
    /// The limit for each of: reads that wait for ReadIndex, reads queued for the apply thread, and watches queued for it.
    /// Further ones are rejected.
    package var maxPendingReads = 65_536
    package var heartbeatMilliseconds: UInt64 = 100
    package var electionMilliseconds: UInt64 = 1000
    /// The interval of progress notifications for idle watches that ask for them.
    package var watchProgressNanoseconds: Int64 = 600_000_000_000
    /// Whether this member, as the leader, writes the remaining TTLs of leases to the log.
    package var checkpointsLeases = false
    /// The size in use above which the store may not grow; 0 disables the quota.
    package var quotaBytes: UInt64 = 0
    /// Whether the NOSPACE alarm stays until an operator disarms it.
    package var hasStrictAlarms = false
    /// `--experimental-initial-corrupt-check`: verify the state hash and compare it with the peers' before serving.
    package var checksStateAtStart = false
    /// The idle time after which a simple token expires.
    package var tokenSeconds: UInt32 = 300
    package var accessPolicy = AccessPolicy()
    /// The TLS policy for `https` peer URLs.
    package var peerTLS = TLSPolicy.system

    package init(
        name: String, peerURLs: [String], clientURLs: [String], member: MemberID, cluster: MemberID
    ) {
        self.name = name
        self.peerURLs = peerURLs
        self.clientURLs = clientURLs
        self.member = member
        self.cluster = cluster
    }

    /// The timeout of a request. As in etcd, it is 5 s plus two election timeouts.
    package var requestTimeoutNanoseconds: Int64 { 5_000_000_000 + 2 * Int64(clamping: electionMilliseconds) * 1_000_000 }
}

/// An event for the operator, which the server writes to its log.
package enum ReplicaLogEvent: Sendable {
    case founded(MemberID, cluster: MemberID)
    /// - Parameter version: The cluster version as applied on this member; may be empty.
    case restarting(MemberID, cluster: MemberID, commit: Index, version: String)
    case treeRebuilt(from: Index)
    /// The file's WAL is corrupt, so its whole contents are verified before use.
    case verifyingStateDatabase(file: String)
    case tornTail(file: String, frames: Int)
    case electionStarted(MemberID, term: Term)
    case becameLeader(MemberID, term: Term)
    case core(MemberID, CoreLogEvent)
    case peer(PeerLogEvent)
    /// `marker`: the path of the `DivergenceMarker`.
    case comparison(StateFinding, marker: String)
    case divergedEarlier(marker: String)
    case divergenceNotRecorded(String)
    case changeRefused(String)
    /// v2 authentication was enabled.
    case v2AuthEnabled(guestHasFullAccess: Bool)
    case v2AuthDisabled
    case v3AuthEnabled
    case v3AuthDisabled
    case joining(MemberID, cluster: MemberID)
    /// `--force-new-cluster` has made this the only member.
    case forcedNewCluster(MemberID, cluster: MemberID, commit: Index, hadOtherMembers: Bool)
    /// `--force-new-cluster` has committed entries whose outcome was unknown.
    case assumedCommitted(UncommittedTail)
    case memberRemoved(MemberID, cluster: MemberID)
    /// This member was removed from the cluster.
    case removed
    case memberAdded(MemberID, peerURLs: [String], cluster: MemberID)
    /// `before` is empty if the cluster had no version.
    case clusterVersionSet(String, before: String)
    case published(name: String, clientURLs: [String], cluster: MemberID)
    case logCompacted(upTo: Index)
    case backupFailed(String)
    /// A large directory listing or a history scan failed.
    case scanFailed(String)
    case snapshotFailed(String)
    case snapshotInstalling(Index)
    case snapshotInstalled(Index)
    /// A process keeps a read transaction open on a database file, so its WAL grows. `holders` lists the processes that the
    /// operating system reports, and may be empty.
    case checkpointBlocked(file: String, bytes: Int, holders: [String])
    case diskFull
    /// Another program has a write transaction open on a database file.
    case fileLocked(file: String, holders: [String])
    /// The directory, or an open file in it, was removed or replaced.
    case filesRemoved(String)
    /// Writes are no longer stalled.
    case diskWritable
}
