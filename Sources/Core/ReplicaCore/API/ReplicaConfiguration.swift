import Members
import Raft
import Replication

/// The server settings that the replica needs.
package struct ReplicaConfiguration: Sendable {
    package var name: String
    package var peerURLs: [String]
    /// The default of `peerURLs`.
    static let defaultPeerURL = "http://localhost:2380"
    package var clientURLs: [String]
    /// The members that a joining member connects to.
    package var joinPeers: [Member] = []
    /// `--force-new-cluster`: turns an existing data directory into a single-member cluster.
    package var forcesNewCluster = false
    package var program = MemberProgram(etcdVersion: "3.4.23")
    /// The time without an entry after which a leader commits an empty one, so that its archive shows that it is still fed;
    /// nil for never.
    package var idleEntryNanoseconds: Int64?
    /// `--strict-reconfig-check`.
    package var isStrict = true
    /// `--max-learners`. The leader's value decides.
    package var maxLearners = 1
    /// Whether a member that has just started campaigns early (`--initial-election-tick-advance`).
    package var campaignsEarlyAtStart = true
    /// `--bootstrap-defrag-threshold-megabytes`; 0 leaves all vacuuming to the background.
    package var startupVacuumBytes = 0
    /// `--v2-deprecation`: a member with v2 keys must not start.
    package var forbidsV2Keys = false
    /// Derives the ID of a new member from its peer URLs and the time in seconds since 1970 UTC.
    package var makeMemberID: @Sendable ([String], Int64) -> MemberID = { _, time in MemberID(UInt64(bitPattern: time))
    }
    /// The number of entries between two log compactions.
    package var snapshotCount: UInt64 = 100_000
    /// The number of entries that a log compaction keeps for lagging members.
    package var retainedEntries = LogCompactionPolicy.defaultRetainedEntries
    /// The number of v2 events retained for watches with a past `waitIndex`.
    package var maxV2Events = 1000
    /// The limit for pending proposals. Further ones wait.
    package var maxPendingProposals = 16384
    /// The limit for the payloads of pending proposals. A single proposal may be larger. Not above
    /// `ReplicaSettings.maxForwardBytes`, at which a follower would reject what could have waited.
    package var maxPendingProposalBytes = 64 << 20
    /// Limit on the data that a write returns. It cannot wait for memory, because a committed write is applied in one
    /// piece.
    package var maxResponseBytes = 128 << 20
    /// The number of leases at which this member stops proposing grants with a long TTL.
    package var maxLeases = 1 << 20
    package var v2CacheBytes = 8 << 20
    package var heartbeatMilliseconds: UInt64 = 100
    package var electionMilliseconds: UInt64 = 1000
    /// Replaces the Raft settings that follow from the two values above. Only the simulator sets it.
    package var coreSettings: CoreSettings?
    package var machineSettings = ReplicaSettings()
    /// The interval of progress notifications for idle watches that ask for them.
    package var watchProgressNanoseconds: Int64 = 600_000_000_000
    /// The work of watches after which the event loop does other work; see `WatchQueue`.
    package var watchSliceCost = 8192
    /// The limit for the events of one large revision that are held for watchers.
    package var maxWatchRevisionBytes = 128 << 20
    /// Whether this member, as the leader, writes the remaining TTLs of leases to the log.
    package var checkpointsLeases = false
    /// The size in use above which the store may not grow; 0 if the operator has set none.
    package var quotaBytes: UInt64 = 0
    /// Whether the disks set the quota instead (`DiskCapacities`).
    package var derivesQuota = false
    /// Whether the NOSPACE alarm stays until an operator disarms it.
    package var hasStrictAlarms = false
    /// `--initial-corrupt-check`: verify the state hash and compare it with the peers' before serving.
    package var checksStateAtStart = false
    /// The idle time after which a simple token expires.
    package var tokenSeconds: UInt32 = 300
    /// `--warning-apply-duration`.
    package var slowApplyNanoseconds: Int64 = 100_000_000
    package var accessPolicy = AccessPolicy()

    package init(name: String, peerURLs: [String], clientURLs: [String]) {
        self.name = name
        self.peerURLs = peerURLs
        self.clientURLs = clientURLs
    }

    /// The timeout of a request. As in etcd, it is 5 s plus two election timeouts.
    package var requestTimeoutNanoseconds: Int64 {
        5_000_000_000 + 2 * Int64(clamping: electionMilliseconds) * 1_000_000
    }
}
