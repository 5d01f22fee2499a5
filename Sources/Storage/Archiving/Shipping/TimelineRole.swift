import StorageFiles

/// A member's part in the beginning of its present timeline. See "Who replaces whom" in
/// docs/architecture/archive.md.
enum TimelineRole: Sendable {
    /// It has bootstrapped a cluster with an empty store, which continues no other timeline.
    case beganEmpty
    /// A restore, an import or `--force-new-cluster` has given it the data of an earlier timeline.
    case beganWithData
    /// It records another cluster, and began with a listing of its keys. It cannot show that this cluster still runs.
    case recorder
    /// It was added later, and cannot tell how the timeline began.
    case joined

    init(_ identity: Identity, in directory: DataDirectory) {
        let hasData: Bool = identity.beganWithData || MarkerFile.survivor.exists(in: directory)
        self =
            MarkerFile.recording.exists(in: directory)
            ? .recorder : hasData ? .beganWithData : identity.hasJoined ? .joined : .beganEmpty
    }
}
