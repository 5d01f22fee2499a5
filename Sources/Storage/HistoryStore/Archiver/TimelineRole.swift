import StorageFiles

/// A member's part in the beginning of its present timeline. See "Who replaces whom" in
/// docs/architecture/remote-archive.md.
enum TimelineRole: Sendable {
    /// It has bootstrapped a cluster with an empty store, which continues no other timeline.
    case beganEmpty
    /// A restore, an import, a recorder or `--force-new-cluster` has given it the data of an earlier timeline.
    case beganWithData
    /// It was added later, and cannot tell how the timeline began.
    case joined

    init(_ identity: Identity, in directory: DataDirectory) {
        let hasData: Bool = identity.beganWithData || MarkerFile.survivor.exists(in: directory)
        self = hasData ? .beganWithData : identity.hasJoined ? .joined : .beganEmpty
    }
}
