/// Limits for the files that grow and shrink with the load, derived from the free space of the disk.
///
/// Each limit is a fraction of the current free space, so the limits fall as the files grow and their sum stays below
/// the free space. This matters because reclaiming needs space first: a checkpoint extends the database file before the
/// WAL can be reused, and the log can be compacted only after a checkpoint of the state database. With a gigabyte free,
/// each file's fixed limits are the lower ones.
package struct SpaceBudget: Equatable, Sendable {
    /// Rounded down to a power of two, so that the limits change rarely.
    private let freeBytes: Int

    package static let unlimited = SpaceBudget(freeBytes: 1 << 50)
    /// Free space that is always left for WAL indexes and for the commits that reclaim space.
    package static let headroomBytes = 4 << 20

    /// The size of the largest store in this much space, and at least 1. The rest takes the writes that are in flight
    /// when the store is full, the smallest history, and then the WAL of deletions, a compaction and a vacuum.
    package static func capacityBytes(in space: Int) -> Int {
        let reserve = max(space / 8, min(3 * headroomBytes, space / 2))
        return max(1, space - reserve)
    }

    /// The size of the largest store that fits twice on a volume, beside the history's tenth and the Raft log. That is
    /// two fifths from 120 MiB on; below that, the log's fixed costs count. See docs/architecture/quota.md.
    package static func capBytes(ofVolume bytes: Int) -> Int {
        max(1, bytes / 4, min(bytes / 5 * 2, (bytes - bytes / 10 - 3 * headroomBytes) / 2))
    }

    package init(freeBytes: Int) {
        self.freeBytes = freeBytes > 0 ? 1 << (Int.bitWidth - 1 - freeBytes.leadingZeroBitCount) : 0
    }

    /// The budget of the disk that holds `path`; unlimited if the system does not report the free space.
    package init(diskOf path: String) {
        self = FileOperations.freeBytes(path).map { SpaceBudget(freeBytes: $0) } ?? .unlimited
    }

    /// A WAL is checkpointed at this size, and one transaction of the state database writes no more. The minimum leaves
    /// the log's WAL enough allocated space for votes on a full disk.
    package var walBytes: Int { max(freeBytes / 16, Self.minWALBytes) }
    package static let minWALBytes = 512 << 10

    /// The log is compacted at this size.
    package var logBytes: Int { freeBytes / 4 }

    /// Free pages of `log.db` beyond this size are returned to the file system even under load.
    package var freePageBytes: Int { max(freeBytes / 2, 1 << 20) }
}
