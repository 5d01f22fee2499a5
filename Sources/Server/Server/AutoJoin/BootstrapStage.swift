import StorageFiles

/// The progress of a member in the bootstrap of its cluster by `--auto-join`. See
/// docs/architecture/auto-join.md#bootstrapping.
///
/// The raw values are sent to other members.
enum BootstrapStage: String, Codable, Comparable, Sendable {
    /// The member may still give up its cluster. No member has admitted a client.
    case provisional
    /// All listed members have voted. The member waits until none of them can give up any more.
    case confirmed
    /// The member admits clients. This is the stage of every directory without a mark.
    case established

    init(of directory: DataDirectory) {
        if MarkerFile.founding.exists(in: directory) {
            self = MarkerFile.provisional.exists(in: directory) ? .provisional : .confirmed
        } else {
            self = .established
        }
    }

    /// Records the stage durably. A crash in the middle of an advance leaves the old stage, or one in between.
    func record(in directory: DataDirectory) throws(StorageError) {
        for (marker, isSet) in [(MarkerFile.provisional, self == .provisional), (.founding, self != .established)] {
            if isSet { try marker.create(in: directory) } else { try marker.remove(in: directory) }
        }
    }

    static func < (left: Self, right: Self) -> Bool { left.rank < right.rank }

    private var rank: Int {
        switch self {
        case .provisional: 0
        case .confirmed: 1
        case .established: 2
        }
    }
}
