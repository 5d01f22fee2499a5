/// The space that the history may use.
///
/// Its share is taken of the space that would be free without it, so the limit does not change when history is added or removed. The
/// limit falls as anything else fills the disk, and reaches 0 before a write can fail.
package struct HistoryBudget: Equatable, Sendable {
    /// The limit that the disk sets. Files that are about to be archived may use this much.
    package let diskBytes: Int
    /// The lower of that and `--history-max-bytes`.
    package let allowedBytes: Int

    /// Enough for the WALs and the Raft log at their smallest (`SpaceBudget`).
    static let minFreeBytes = 16 << 20

    /// The default of `--history-max-bytes`.
    package static func defaultMaxBytes(volumeBytes: Int?) -> Int { min((volumeBytes ?? .max) / 10, 16 << 30) }

    /// - Parameters:
    ///   - freeBytes: Nil if unknown.
    ///   - neededBytes: The free space that a backup or a snapshot needs now. It is ignored if removing the history would not
    ///     provide it.
    package init(maxBytes: Int, freeBytes: Int?, historyBytes: Int, neededBytes: Int = 0) {
        let space = min(freeBytes ?? .max, 1 << 60) + historyBytes
        diskBytes = max(0, min(space / 4, space - max(Self.minFreeBytes, neededBytes <= space ? neededBytes : 0)))
        allowedBytes = min(maxBytes, diskBytes)
    }

    /// Retention removes whole segments, so each is a small part of the budget. A flush that could not be kept is not recorded,
    /// because it would displace all other history first.
    package func limits(isArchiving: Bool) -> HistoryWriter.Limits {
        HistoryWriter.Limits(
            segmentBytes: min(max(allowedBytes / 8, 128 << 10), 64 << 20),
            flushBytes: (isArchiving ? diskBytes : allowedBytes) / 4 * 3)
    }

    /// The old base snapshot, the new one and the log between them must fit together.
    package static func bytesNeeded(forBase bytes: Int) -> Int { 3 * bytes }

    /// The size of the log after a base snapshot at which the next one is made, so that it is complete before the old one must go.
    func logBytesBetweenBases(of baseBytes: Int) -> Int { min(allowedBytes / 2, allowedBytes / 8 * 7 - 2 * baseBytes) }
}
