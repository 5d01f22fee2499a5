/// Whether a restore from an archive would give the cluster's latest state without a person's help, as far as the last
/// listing tells. The raw value is the label of a metric.
package enum RestoreOutlook: String, Sendable {
    case clear = "none"
    case unreachable
    case empty
    /// A person would have to choose a timeline.
    case noLatestTimeline = "no_latest_timeline"
    /// Another timeline would be restored, or a moment that a person has chosen.
    case otherTimeline = "other_timeline"
    /// A running cluster has recorded that the state which would be restored is not its own, so a person must choose.
    case disputed
    /// The newest files follow a gap, and no base snapshot.
    case gap
    /// Two copies of the cluster have continued its timeline differently.
    case twoHistories = "two_histories"
    /// A file that the restore needs is in a storage class that cannot be read at once.
    case coldStorage = "cold_storage"
}

/// Whether the members' flags would let them return from their remote archive if all were empty. The raw value is the
/// label of a metric.
package enum FlagsOutlook: String, Sendable {
    case clear = "none"
    /// They would return, but from another archive than this member's.
    case otherArchive = "other_archive"
    /// A listed member could not start empty, or would not take part.
    case invalidFlags = "invalid_flags"
    case clusterStateExisting = "cluster_state_existing"
    /// `--initial-cluster` names a member that the cluster does not have.
    case listedMemberMissing = "listed_member_missing"
    case flagsDiffer = "flags_differ"
}
