import Members
import V2Store

extension EntryPayload {
    /// Whether this version can apply the entry and read back what that stores.
    ///
    /// An entry that fails this test must not reach the log: it would stop the member when it is applied, and again at
    /// every start. A follower drops appends that contain one, so the test must accept everything that any release has
    /// proposed.
    package var isApplicable: Bool {
        switch EntryKind(rawValue: kind) {
        case .empty: true
        case .keys: CommandCodec.decode(self)?.path.isStorable ?? false
        case .membership: MembershipCodec.decode(self)?.isStorable == true && unsupportedFormat == nil
        case .v2Auth: V2AuthCodec.decode(self) != nil
        case .mvcc: MVCCCodec.decode(self) != nil
        case .v3Auth: V3AuthCodec.decode(self) != nil
        case .clock: ClockCodec.decode(self) != nil
        case nil: false
        }
    }

    /// The format to which this entry raises the cluster, if this program does not support it.
    package var unsupportedFormat: Int? {
        guard case .format(let format) = MembershipCodec.decode(self), !MembershipCodec.isVoid(self) else { return nil }
        return format > FormatVersion.latest ? format : nil
    }
}

extension TreePath {
    /// Bound on length times depth, which is the memory that the ancestors of a path take. It is 256 times what a
    /// client may propose, because old logs can hold paths from before `isWithinLimits`.
    private static let maxAncestorBytes = 256 << 20

    /// The root, or non-empty segments that each follow a slash.
    fileprivate var isStorable: Bool {
        let slash = UInt8(ascii: "/")
        if isRoot { return true }
        guard bytes.first == slash, bytes.last != slash else { return false }
        var depth = 0
        for offset in bytes.indices where bytes[offset] == slash {
            guard bytes[offset + 1] != slash else { return false }
            depth += 1
        }
        return depth <= Self.maxAncestorBytes / bytes.count
    }
}

extension MembershipChange {
    /// URLs are stored joined by commas. An empty one is lost when they are read, and the state checksum then fails.
    fileprivate var isStorable: Bool {
        let lists: [[String]] =
            switch self {
            case .add(let member): [member.peerURLs, member.clientURLs]
            case .update(_, let urls), .publish(_, _, let urls): [urls]
            case .remove, .clusterVersion, .format, .alarm, .operatorAlarm: []
            }
        return lists.allSatisfy { urls in
            let stored = urls.joined(separator: ",")
            return stored.split(separator: ",").joined(separator: ",").utf8.count == stored.utf8.count
        }
    }
}
