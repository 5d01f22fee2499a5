import Codec
import HistoryStore
import StateStore
import StorageFiles

/// A consequence of too small a budget. The member stores those that apply, because `etcliteutl status` does not know
/// its flags.
package enum HistoryShortage: String, CaseIterable, Sendable {
    case limitedBySize, noBaseFits

    private static let fileName = "/shortages"

    package static func read(in history: String) -> [HistoryShortage] {
        let lines = (FileOperations.readSmallFile(history + fileName) ?? []).split(separator: UInt8(ascii: "\n"))
        return allCases.filter { shortage in lines.contains { $0.elementsEqual(shortage.rawValue.utf8) } }
    }

    static func store(_ shortages: [HistoryShortage], in history: String) throws(StorageError) {
        guard !shortages.isEmpty else { return try FileOperations.remove(history + fileName) }
        try FileOperations.replace(history + fileName, with: shortages.map { $0.rawValue + "\n" }.joined())
    }
}

/// The space that the history may use.
///
/// Its share is taken of the space that would be free without it, so the limit does not change when history is added or
/// removed. The limit falls as anything else fills the disk. Files are removed for that only if the shortage lasts and
/// removing them helps.
package struct HistoryBudget: Equatable, Sendable {
    /// The limit that the disk sets now.
    package let diskBytes: Int
    /// The lower of that and `--history-max-bytes`.
    package let allowedBytes: Int

    /// The size above which files are removed, and that for files which are about to be archived.
    let keptBytes: Int
    let keptUnarchivedBytes: Int
    /// The limits for recording, which continues through a short shortage as far as the disk has room.
    private let maxBytes: Int
    private let recordableBytes: Int

    /// A history of this size does not give way to other programs, which would only take its space too.
    private static let minKeptBytes = SpaceBudget.headroomBytes

    /// Enough for the WALs and the Raft log at their smallest (`SpaceBudget`).
    static let minFreeBytes = 16 << 20

    /// The default of `--history-max-bytes`.
    package static func defaultMaxBytes(volumeBytes: Int?) -> Int { min((volumeBytes ?? .max) / 10, 16 << 30) }

    /// - Parameters:
    ///   - freeBytes: Nil if unknown.
    ///   - neededBytes: The free space that a backup or a snapshot needs now. It is ignored if removing the history
    ///     would not provide it.
    ///   - recentlyTakenBytes: Space that other programs have only just taken, and may return (`RecentSpace`).
    ///   - isFilledByStore: The databases take nearly the whole volume, so only the history can make space for a
    ///     compaction.
    package init(
        maxBytes: Int, freeBytes: Int?, historyBytes: Int, neededBytes: Int = 0, recentlyTakenBytes: Int = 0,
        isFilledByStore: Bool = false
    ) {
        func share(of space: Int) -> Int { max(0, min(space / 4, space - Self.minFreeBytes)) }
        let free = min(freeBytes ?? .max, 1 << 60)
        let space = free + historyBytes
        let unneeded = neededBytes > 0 && neededBytes <= space ? space - neededBytes : .max
        let lasting = share(of: space + recentlyTakenBytes)
        self.maxBytes = maxBytes
        diskBytes = min(share(of: space), unneeded)
        allowedBytes = min(maxBytes, diskBytes)
        keptUnarchivedBytes = min(max(lasting, Self.minKeptBytes), unneeded)
        keptBytes = isFilledByStore && free < SpaceBudget.headroomBytes ? 0 : min(maxBytes, keptUnarchivedBytes)
        recordableBytes = max(0, min(lasting, unneeded, free - Self.minFreeBytes / 2))
    }

    /// Retention removes whole segments, so each is a small part of the budget. A flush that could not be kept is not
    /// recorded, because it would displace all other history first.
    package func limits(isArchiving: Bool) -> HistoryWriter.Limits {
        HistoryWriter.Limits(
            segmentBytes: min(max(allowedBytes / 8, 128 << 10), HistoryWriter.Limits.maxSegmentBytes),
            flushBytes: min(recordableBytes, isArchiving ? .max : maxBytes) / 4 * 3)
    }

    /// The old base snapshot, the new one and the log between them must fit together.
    package static func bytesNeeded(forBase bytes: Int) -> Int { 3 * bytes }

    /// The size of the log after a base snapshot at which the next one is made, so that it is complete before the old
    /// one must go.
    func logBytesBetweenBases(of baseBytes: Int) -> Int { min(allowedBytes / 2, allowedBytes / 8 * 7 - 2 * baseBytes) }
}

/// The largest recent value of the space that other programs leave to this member. Does no I/O.
///
/// Removed history does not come back when a temporary file goes, and a program that is filling the disk would only
/// take its space too. The history therefore gives way to other programs after a delay.
struct RecentSpace {
    static let delay = Int64(Failpoint.limit("ETCLITE_LOW_DISK_SECONDS", otherwise: 30)) * HistorySettings.second

    /// A sliding-window maximum: ascending in time, descending in size.
    private var peaks: [(time: MonotonicTime, bytes: Int)] = []

    /// Records the space, and returns by how much it has recently fallen.
    ///
    /// - Parameter historyBytes: The size of the history. Nothing is known about the time before the first call, except
    ///   that there was enough space for that much.
    mutating func record(freeBytes: Int, historyBytes: Int, otherOwnBytes: Int, at now: MonotonicTime) -> Int {
        let bytes = freeBytes + historyBytes + otherOwnBytes
        if peaks.isEmpty { peaks = [(now, 4 * historyBytes + 2 * HistoryBudget.minFreeBytes + otherOwnBytes)] }
        peaks.removeAll { $0.bytes <= bytes || now - $0.time >= Self.delay }
        peaks.append((now, bytes))
        assert(
            zip(peaks, peaks.dropFirst()).allSatisfy { $0.bytes > $1.bytes }, "history: the first peak is the highest")
        return peaks[0].bytes - bytes
    }
}
