/// Limits on the length and depth of a key, checked before a change enters the log. Each ancestor directory is a node
/// that stores its full path, so a key costs space quadratic in its length, on every member.
///
/// etcd 3.4 closes a connection whose request line exceeds 4,096 bytes, so none of its clients has longer keys. The
/// limits are not checked during apply, so that changing a limit cannot change the result of a logged entry.
extension TreePath {
    package static let maxBytes = 4096
    package static let maxSegments = 256

    package var isWithinLimits: Bool { fitsLimits(addingBytes: 0, segments: 0) }

    fileprivate func fitsLimits(addingBytes more: Int, segments moreSegments: Int) -> Bool {
        guard bytes.count + more <= Self.maxBytes else { return false }
        let segments = bytes.reduce(0) { $0 + ($1 == UInt8(ascii: "/") ? 1 : 0) }
        return segments + moreSegments <= Self.maxSegments
    }
}

extension Command {
    /// Whether the target node is within the limits, including the name that `createInOrder` generates.
    package var isWithinLimits: Bool {
        // A slash and twenty digits.
        operation == .createInOrder ? path.fitsLimits(addingBytes: 21, segments: 1) : path.isWithinLimits
    }
}
