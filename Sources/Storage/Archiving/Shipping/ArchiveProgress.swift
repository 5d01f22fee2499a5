import HistoryStore
import StateStore
import StorageFiles

/// The files that one destination has received, as far as this member knows. Segments arrive in order, so a few numbers
/// describe them.
///
/// It is stored after each file. A crash in between only makes the member archive that file again.
struct ArchiveProgress: Equatable {
    /// The newest entries without a gap: those after `start` and up to `end`, all of one timeline. `end` is 0 if there
    /// are none.
    private(set) var timeline = Timeline.unassigned
    private(set) var start: UInt64 = 0
    private(set) var end: UInt64 = 0
    /// The time of the newest entry, in nanoseconds since 1970 UTC.
    private(set) var endTime: Int64 = 0
    /// The newest base snapshot; 0 if there is none.
    private(set) var baseTimeline = Timeline.unassigned
    private(set) var base: UInt64 = 0
    /// When it arrived or, without one, when the first segment did.
    private(set) var baseTime: Int64 = 0
    /// Whether another member has archived the newest entries.
    private(set) var isStandby = false
    /// The newest local base snapshot that the destination does not need.
    private var skippedBase: UInt64 = 0
    /// The first entry that this member applied while it had this destination; 0 until it has caught up.
    var firstEntry: UInt64 = 0

    init() {}

    var isEmpty: Bool { end == 0 && base == 0 }

    func lacks(_ item: HistoryItem) -> Bool { item.end > (item.file.isBase ? max(base, skippedBase) : end) }

    /// The end of the last segment of a timeline that has arrived or, without one, of its base snapshot.
    func lastIndex(of timeline: UInt32) -> UInt64? {
        self.timeline == timeline ? end : baseTimeline == timeline ? base : nil
    }

    var isRestorable: Bool { end > 0 && (start == 0 || baseTimeline == timeline && base >= start) }

    mutating func add(_ item: HistoryItem, wallTime: Int64) {
        if item.file.isBase || baseTime == 0 { baseTime = wallTime }
        if item.file.isBase {
            baseTimeline = item.timeline
            base = item.end
            return
        }
        if item.timeline != timeline || item.start > end { start = item.start }
        timeline = item.timeline
        end = item.end
        endTime = item.range.end.time
        isStandby = false
    }

    /// Records that the destination has other members' files instead of a segment.
    mutating func add(_ substitutes: [HistoryFile], for segment: HistoryItem, wallTime: Int64) {
        add(segment, wallTime: wallTime)
        isStandby = true
        // After a gap, this member's own base snapshot may be the earlier one, and so restore more.
        guard isRestorable, let index = substitutes.first(where: \.isBase)?.end, index > base else { return }
        baseTimeline = timeline
        base = index
        baseTime = wallTime
    }

    /// Whether the base snapshots of other members are enough.
    func canSkipBases(of timeline: UInt32, wallTime: Int64, interval: Int64) -> Bool {
        isStandby && isRestorable && timeline == self.timeline && !isBaseOld(wallTime: wallTime, interval: interval)
    }

    mutating func skip(base item: HistoryItem) { skippedBase = item.end }

    /// A standby leaves the archiving member time to be first.
    private func isBaseOld(wallTime: Int64, interval: Int64) -> Bool {
        baseTime > 0 && abs(max(0, wallTime) - baseTime) >= interval + (isStandby ? interval / 24 : 0)
    }

    /// Whether the present state could not be restored, or only slowly, once the destination has received all local
    /// files.
    ///
    /// - Parameter staged: A base snapshot that waits to be archived and is not part of `contents`.
    func needsBase(
        _ contents: HistoryContents, staged: HistoryItem?, wallTime: Int64,
        interval: Int64 = HistorySettings().archiveBaseInterval
    ) -> Bool {
        // A base snapshot that is no newer than the last one would not be archived.
        guard contents.timeline != Timeline.unassigned, contents.state.index > max(base, skippedBase) else {
            return false
        }
        var first = contents.window(of: contents.timeline).start.index
        // Local segments up to `end` are not archived again, even if they fill a gap or have another timeline now.
        if end >= first {
            first =
                timeline == contents.timeline ? start : max(first, contents.segments.first(where: lacks)?.start ?? end)
        }
        if let next = staged ?? contents.bases.last, lacks(next), next.timeline == contents.timeline,
            next.start >= first
        {
            return false
        }
        guard first == 0 || baseTimeline == contents.timeline && base >= first else { return true }
        return isBaseOld(wallTime: wallTime, interval: interval)
    }

    // MARK: Storing

    /// - Parameter key: Identifies the member and the destination. Progress under another key, or a corrupt file,
    ///   counts as none.
    init(path: String, key: String) {
        let words = String(decoding: FileOperations.readSmallFile(path) ?? [], as: UTF8.self).split(
            whereSeparator: \.isWhitespace)
        let numbers = words.compactMap { Int64($0) }
        guard numbers.count == 11, numbers.allSatisfy({ $0 >= 0 }),
            numbers[10] == Self.checksum(numbers.dropLast(), key)
        else {
            return
        }
        timeline = UInt32(clamping: numbers[0])
        start = UInt64(numbers[1])
        end = UInt64(numbers[2])
        endTime = numbers[3]
        baseTimeline = UInt32(clamping: numbers[4])
        base = UInt64(numbers[5])
        baseTime = numbers[6]
        isStandby = numbers[7] != 0
        skippedBase = UInt64(numbers[8])
        firstEntry = UInt64(numbers[9])
    }

    func store(at path: String, key: String) throws(StorageError) {
        let numbers: [Int64] = [
            Int64(timeline), Int64(clamping: start), Int64(clamping: end), max(0, endTime), Int64(baseTimeline),
            Int64(clamping: base), max(0, baseTime), isStandby ? 1 : 0, Int64(clamping: skippedBase),
            Int64(clamping: firstEntry),
        ]
        let text = (numbers + [Self.checksum(numbers, key)]).map(String.init).joined(separator: " ") + "\n"
        try FileOperations.replace(path, with: text)
    }

    /// FNV-1a, cut to 63 bits. The key is not stored, because a command may contain a password.
    static func checksum(_ numbers: [Int64], _ key: String) -> Int64 {
        let text = numbers.map(String.init).joined(separator: " ") + key
        return Int64(text.utf8.reduce(0xCBF2_9CE4_8422_2325 as UInt64) { ($0 ^ UInt64($1)) &* 0x100_0000_01B3 } >> 1)
    }
}
