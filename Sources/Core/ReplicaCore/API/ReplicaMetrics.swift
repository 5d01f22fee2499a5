import Codec
import MVCC
import Primitives

/// The leader's statistics for one follower, as in `/v2/stats/leader`.
package struct FollowerRecord: Equatable, Sendable {
    package var id: UInt64
    package var successes: UInt64 = 0
    package var failures: UInt64 = 0
    /// Round trips in milliseconds.
    package var current: Double = 0
    package var average: Double = 0
    package var deviation: Double = 0
    package var minimum: Double = 0
    package var maximum: Double = 0

    package init(id: UInt64) { self.id = id }
}

/// The counters of `/v2/stats/store`, in output order.
package struct StoreStatistics: Equatable, Sendable {
    package struct Pair: Equatable, Sendable {
        package var success: UInt64 = 0
        package var fail: UInt64 = 0
    }

    /// Counted on the member that served the read, for both `cached` and `read`.
    package var gets = Pair()
    package var sets = Pair()
    package var deletes = Pair()
    package var updates = Pair()
    /// PUT with `prevExist=false`, and POST.
    package var creates = Pair()
    package var compareAndSwaps = Pair()
    package var compareAndDeletes = Pair()
    package var expires: UInt64 = 0
    /// The current number of watchers.
    package var watchers: UInt64 = 0

    package init() {}
}

/// The replica's counters for `/metrics`; totals since the process started.
package struct ReplicaCounters: Sendable {
    /// The system time minus the cluster's time of day, for this member and the connected peers.
    package var clockOffsets: [(member: UInt64, nanoseconds: Int64)] = []
    /// Each time that this member learned of a leader, after another one or after none.
    package var leaderChanges: UInt64 = 0
    package var proposalsPending: UInt64 = 0
    package var proposalsFailed: UInt64 = 0
    /// Quorum reads whose ReadIndex request timed out.
    package var readsFailed: UInt64 = 0
    /// Heartbeat rounds of the leader that started more than one heartbeat interval late.
    package var lateHeartbeats: UInt64 = 0
    /// The number of v2 watch requests.
    package var watchRequests: UInt64 = 0
    /// Payload bytes written to the log.
    package var logBytesWritten: UInt64 = 0
    /// Durations of commits of `log.db` with their fsync.
    package var logCommits = DurationHistogram.disk
    /// Durations of commits of `tree.db`.
    package var stateCommits = DurationHistogram.disk
    /// The time to apply an entry, indexed by `ApplyKind`.
    package var applies = [OutcomeDurations](repeating: OutcomeDurations(.apply), count: ApplyKind.allCases.count)
    /// Entries that took longer than `--warning-apply-duration`.
    package var slowApplies: UInt64 = 0
    /// Durations of copies of the state database, for backups and snapshots.
    package var copies = DurationHistogram.copy
    /// Whether a snapshot is being installed.
    package var isInstalling = false
    /// The size of the state database, including free pages and changes that are not yet flushed.
    package var stateBytes: UInt64 = 0
    /// The size of each WAL while a long read transaction keeps it from restarting, otherwise 0.
    package var pinnedWALBytes = (log: 0, tree: 0)
    /// Whether the files from before a healing are still kept.
    package var hasCorruptFiles = false
    /// The space in bytes on the volume of the data directory, `data`, and on that of `--wal-dir`, `wal`.
    package var volumes: [(name: String, free: Int, size: Int)] = []
    package var mvcc = MVCCMetrics()

    package init() {}
}

/// The counters of the MVCC store; totals of what this member has applied or read since the process started.
package struct MVCCMetrics: Sendable {
    /// Operation counts, including operations inside transactions.
    package var ranges: UInt64 = 0
    package var puts: UInt64 = 0
    package var deletions: UInt64 = 0
    /// Transactions with more than one operation, as etcd counts them.
    package var transactions: UInt64 = 0
    /// The size of the keys and values that were put.
    package var putBytes: UInt64 = 0
    /// The rows that compactions have deleted.
    package var compactedRows: UInt64 = 0
    package var leasesGranted: UInt64 = 0
    package var leaseTTLs = DurationHistogram(first: 1_000_000_000, bounds: 24)
    /// Renewals handled by this member as the leader.
    package var leasesRenewed: UInt64 = 0
    package var leasesExpired: UInt64 = 0
    /// Leases that were revoked explicitly or by expiry.
    package var leasesRevoked: UInt64 = 0
    /// Gauges: watch streams, watches and unsynced watches.
    package var watchStreams: UInt64 = 0
    package var watches: UInt64 = 0
    package var unsyncedWatches: UInt64 = 0

    package init() {}

    /// Counts the operations of an applied write.
    mutating func count(_ result: OperationResult) {
        if add(result) > 1 { transactions += 1 }
    }

    /// A transaction is assumed to take its success branch.
    package mutating func count(read operation: Operation) {
        switch operation {
        case .range: ranges += 1
        case .txn(let txn):
            for nested in txn.success { count(read: nested) }
            if txn.success.count > 1 { transactions += 1 }
        case .put, .delete: break
        }
    }

    /// - Returns: The number of operations.
    private mutating func add(_ result: OperationResult) -> Int {
        switch result {
        case .range: ranges += 1
        case .put: puts += 1
        case .deleted: deletions += 1
        case .txn(_, let all): return all.reduce(0) { $0 + add($1) }
        }
        return 1
    }
}

/// The durations of one kind of operation, by etcd's label `success`.
package struct OutcomeDurations: Sendable {
    package private(set) var successes: DurationHistogram
    package private(set) var failures: DurationHistogram

    package init(_ buckets: DurationHistogram) {
        successes = buckets
        failures = buckets
    }

    package mutating func add(_ other: OutcomeDurations) {
        successes.add(other.successes)
        failures.add(other.failures)
    }

    package mutating func record(nanoseconds: Int64, succeeded: Bool) {
        let nanoseconds = UInt64(clamping: nanoseconds)
        if succeeded { successes.record(nanoseconds: nanoseconds) } else { failures.record(nanoseconds: nanoseconds) }
    }
}

/// The statistics of this member's connections to one peer; totals since the process started.
package struct PeerRecord: Sendable {
    package struct Snapshots: Sendable {
        package var sending: UInt64 = 0
        package var sent: UInt64 = 0
        package var sendFailures: UInt64 = 0
        package var sendDurations = DurationHistogram.transfer
        package var receiving: UInt64 = 0
        package var received: UInt64 = 0
        package var receiveFailures: UInt64 = 0
        /// From the first byte until the snapshot is verified.
        package var receiveDurations = DurationHistogram.transfer

        package init() {}
    }

    package var id: UInt64
    package var isConnected = false
    package var disconnects: UInt64 = 0
    package var bytesSent: UInt64 = 0
    package var bytesReceived: UInt64 = 0
    /// Messages that could not be sent.
    package var sendFailures: UInt64 = 0
    /// Streams from the peer that were closed because their contents could not be decoded.
    package var receiveFailures: UInt64 = 0
    package var roundTrips = DurationHistogram.roundTrip
    package var snapshots = Snapshots()

    package init(id: UInt64) { self.id = id }
}
