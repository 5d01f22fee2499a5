/// Whether a cluster that lost all its volumes now would return from its remote archive by itself, as far as its last
/// listing tells. The raw value is the label of a metric.
package enum ReturnOutlook: String, Sendable {
    case clear = "none"
    case unreachable
    case empty
    case noLatestTimeline = "no_latest_timeline"
    /// Another timeline would be restored, or a moment that a person has chosen.
    case otherTimeline = "other_timeline"
    /// The newest files follow a gap, and no base snapshot.
    case gap
    /// Two copies of the cluster have continued its timeline differently.
    case twoHistories = "two_histories"
}
