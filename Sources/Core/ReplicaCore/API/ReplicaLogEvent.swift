import Raft
import Replication

/// An event for the operator, which the server writes to its log.
package enum ReplicaLogEvent: Sendable {
    case founded(MemberID, cluster: ClusterID)
    /// - Parameter version: The cluster version as applied on this member; may be empty.
    case restarting(MemberID, cluster: ClusterID, commit: Index, version: String)
    case treeRebuilt(from: Index)
    /// The file's WAL is corrupt, so its whole contents are verified before use.
    case verifyingStateDatabase(file: String)
    case tornTail(file: String, frames: Int)
    case electionStarted(MemberID, term: Term)
    case becameLeader(MemberID, term: Term)
    case core(MemberID, CoreLogEvent)
    /// `marker`: the path of `MarkerFile.diverged`.
    case comparison(StateFinding, marker: String)
    /// The member checks its state database for this reason.
    case stateSuspected(String)
    case stateSound
    case divergedEarlier(marker: String)
    case divergenceNotRecorded(String)
    case changeRejected(String)
    /// v2 authentication was enabled.
    case v2AuthEnabled(guestHasFullAccess: Bool)
    case v2AuthDisabled
    case v3AuthEnabled
    case v3AuthDisabled
    case joining(MemberID, cluster: ClusterID)
    /// `--force-new-cluster` has made this the only member.
    case forcedNewCluster(MemberID, cluster: ClusterID, commit: Index, hadOtherMembers: Bool)
    /// `--force-new-cluster` has committed entries whose outcome was unknown. Carries their description.
    case assumedCommitted(String)
    /// `--force-new-cluster` was already set at the previous start, as the file `marker` records.
    case forceIgnored(marker: String)
    case memberRemoved(MemberID, cluster: ClusterID)
    /// This member was removed from the cluster.
    case removed
    case memberAdded(MemberID, peerURLs: [String], isLearner: Bool, cluster: ClusterID)
    case memberUpdated(MemberID, peerURLs: [String])
    case memberPromoted(MemberID)
    /// `before` is empty if the cluster had no version.
    case clusterVersionSet(String, before: String)
    case formatRaised(to: Int)
    case published(name: String, clientURLs: [String], cluster: ClusterID)
    case logCompacted(upTo: Index)
    /// The rows that a compaction of the v3 history made invisible are deleted.
    case storeCompacted(revision: Int64, nanoseconds: Int64)
    /// An entry for which no client of this member waits took longer than `expected` to apply.
    case slowApply(Index, operation: String, nanoseconds: Int64, expected: Int64)
    /// A line from the archiver.
    case history(String, isWarning: Bool)
    case backupFailed(String)
    case backupMayBeStale
    /// The start and the end of a flush that deletes so many keys that writes may be rejected meanwhile.
    case largeDeletionStarted(keys: Int)
    case largeDeletionFinished(keys: Int, nanoseconds: Int64)
    /// A large directory listing or a history scan failed.
    case scanFailed(String)
    case snapshotFailed(String)
    case snapshotInstalling(Index)
    case snapshotInstalled(Index)
    /// A process keeps a read transaction open on a database file, so its WAL grows. `holders` lists the processes that
    /// the operating system reports, and may be empty.
    case checkpointBlocked(file: String, bytes: Int, holders: [String])
    case diskFull
    /// Another program has a write transaction open on a database file.
    case fileLocked(file: String, holders: [String])
    /// The directory, or an open file in it, was removed or replaced.
    case filesRemoved(String)
    case diskHangs(WrittenFile)
    case leftService
    case returnedToService
    /// This member proposes the NOSPACE alarm, at a quota that the disks have set.
    case storeFillsDisks(quotaBytes: UInt64)
    /// The store is exempt from the default quota, although it can be emptied safely only up to this size.
    case storeExemptFromCap(capBytes: UInt64)
    case lagging
    case unheard
    /// This member does its job again.
    case recovered
}
