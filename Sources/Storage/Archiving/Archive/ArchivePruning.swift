import History
import HistoryStore
import StateStore
import StorageFiles

/// The removal of the files of one timeline that no restore within the retention needs.
///
/// It removes only what precedes a base snapshot that it has restored itself. So pruners need no lock: whichever of
/// them chooses the newest base, none removes that base or anything after it. See "Pruning" in
/// docs/architecture/archive.md.
package struct ArchivePruning: Sendable {
    package let directory: String
    /// The oldest state that stays restorable; nil if nothing is to be removed.
    package private(set) var kept: HistoryPosition?
    /// In the order of removal: base snapshots, and then segments, oldest first. An interruption therefore leaves no
    /// gap.
    package private(set) var files: [HistoryFile] = []
    private var basePath: String?

    private static let filesAtOnce = 2000

    /// Chooses and verifies the base snapshot, and changes nothing.
    ///
    /// - Parameter now: Nanoseconds since 1970 UTC.
    package init(_ timeline: ArchivedTimeline, retention: Int64, now: Int64, progress: ProgressReport? = nil)
        throws(StorageError)
    {
        directory = timeline.directory
        guard timeline.whole == nil else {
            throw .rejected("\(timeline.path) is a member's history or has an open segment; prune only an archive")
        }
        // Only what precedes a base snapshot can go.
        guard timeline.listed.contains(where: \.isBase) else { return }
        let outline = try timeline.outline(withTimes: false)
        guard let end = outline.windows.last?.end else {
            if let error = outline.unreadable.first?.error { throw error }
            return
        }
        let limit = Int128(min(now, end.time)) - Int128(retention)
        var age = Age(end: end.time)
        var expired = [HistoryPosition]()
        for base in try Self.basesInOrder(of: timeline, upTo: end.time).reversed() {
            age.goBack(to: base.time)
            if age.nanoseconds >= retention, base.time <= limit { expired.append(base) }
        }
        guard let newest = expired.first else { return }
        // The time of a base says nothing about the files before it if a clock was wrong, or an old data directory was
        // put back.
        let young = try Self.firstFile(before: newest, of: timeline, laterThan: limit, end: end.time)
        if let base = expired.first(where: { young?.file.precedes($0) != true }) {
            files = timeline.listed.filter { $0.precedes(base) }.sorted {
                ($0.isBase ? 0 : 1, $0.end) < ($1.isBase ? 0 : 1, $1.end)
            }
            if !files.isEmpty {
                kept = base
                basePath = try Self.restoreBase(at: base.index, of: timeline, progress)
            }
        }
        // Such a file may not expire for years, so the operator has to know.
        if files.isEmpty, let young, young.time > end.time {
            throw .rejected(
                "nothing was removed from \(timeline.path), because index \(young.file.end) is newer than the last entry, as after "
                    + "a clock was set back or an old data directory was put back. If the clock is right now, and you do not need "
                    + "\(young.file.name) and the files before it, move them out of the archive")
        }
    }

    /// The base snapshots whose times ascend up to `end`. The others had a wrong clock, and would add time that never
    /// passed.
    private static func basesInOrder(of timeline: ArchivedTimeline, upTo end: Int64) throws(StorageError)
        -> [HistoryPosition]
    {
        var bases: [HistoryPosition] = []
        for base in try timeline.basePositions() where base.time >= bases.last?.time ?? 1 && base.time <= end {
            bases.append(base)
        }
        return bases
    }

    /// The first file before `base` whose own newest time is after `limit`. A corrupt file restores nothing, and does
    /// not count.
    ///
    /// - Parameter end: The time of the last entry. A file that is dated later counts by the time to which the clock
    ///   was then set.
    private static func firstFile(
        before base: HistoryPosition, of timeline: ArchivedTimeline, laterThan limit: Int128, end: Int64
    )
        throws(StorageError) -> (file: HistoryFile, time: Int64)?
    {
        var corrected: UInt64 = 0
        let earlier = timeline.listed.filter { $0.precedes(base) }.sorted { ($0.end, $0.start) < ($1.end, $1.start) }
        // There may be hundreds of thousands, so little is kept for each.
        for (offset, file) in earlier.enumerated() {
            if offset % filesAtOnce == 0 { timeline.source.expect(earlier[offset...].prefix(filesAtOnce)) }
            let time =
                if file.isBase { try timeline.position(at: file.start)?.time } else {
                    try timeline.header(of: file)?.maxTime
                }
            let failure = timeline.failures[file]
            try timeline.release(file)
            if let time, time > end {
                if file.end > corrected {
                    corrected = try correction(of: file, before: base, of: timeline, upTo: limit) ?? 0
                }
                if file.end <= corrected { continue }
            }
            if let time, time > limit { return (file, time) }
            guard time == nil, let error = failure, !error.isCorruption else { continue }
            // Another member may have pruned it meanwhile.
            if timeline.source.isRemote || !FileOperations.isAbsent(timeline.directory + "/" + file.name) {
                throw .rejected(
                    "nothing was removed from \(timeline.path), because the age of \(file.name) is unknown: \(error). "
                        + "Fix that, or move the file out of the archive")
            }
        }
        return nil
    }

    /// The end of the segment that continues `file` without a gap, and records that the clock was set back to `limit`
    /// or earlier.
    private static func correction(
        of file: HistoryFile, before base: HistoryPosition, of timeline: ArchivedTimeline, upTo limit: Int128
    ) throws(StorageError) -> UInt64? {
        for next in timeline.files where !next.isBase && next.end >= file.end && next.precedes(base) {
            guard let header = try timeline.header(of: next), header.end.position.time <= limit else { continue }
            guard header.hasClockSteps else { return nil }
            let windows = try timeline.open(file.start...next.end, withBases: false).windows
            return windows.contains { $0.contains(file.start) && $0.contains(next.end) } ? next.end : nil
        }
        return nil
    }

    /// The time from a base snapshot to the end of its timeline. The longest interval between two bases does not count,
    /// because it may be a clock that was set forward, or a downtime.
    private struct Age {
        private var time: Int64
        private var total: Int128 = 0
        private var longest: Int128 = 0

        init(end: Int64) { time = end }

        var nanoseconds: Int128 { total - longest }

        mutating func goBack(to earlier: Int64) {
            let interval = Int128(time) - Int128(earlier)
            time = earlier
            total = total + interval
            longest = max(longest, interval)
        }
    }

    /// Restores a base snapshot, continues to the next recorded state hash, and returns the snapshot's path.
    private static func restoreBase(at index: UInt64, of timeline: ArchivedTimeline, _ progress: ProgressReport?)
        throws(StorageError) -> String
    {
        do throws(StorageError) {
            let history = try timeline.open(index...index)
            let path = try timeline.source.makeScratchPath()
            if let error = history.unreadable.first?.error { throw error }
            var replay = HistoryReplay(history: history, progress: progress)
            replay.cancellation = timeline.source.cancellation
            // A member prunes while it serves.
            replay.threads = .one
            let report = try replay.run(upTo: index, into: path)
            try FileOperations.remove(path)
            guard case .base(let base) = report.start, base.mark.index == index, report.skipped.isEmpty else {
                throw report.skipped.first ?? .rejected("it is not usable")
            }
            return base.path
        } catch {
            let remedy =
                error.writeStall == .diskFull ? "etcliteutl prune with another --scratch-dir" : "etcliteutl verify"
            throw .rejected(
                "nothing was removed from \(timeline.path), because the base snapshot at index \(index) could not be verified: "
                    + "\(error). Run \(remedy)")
        }
    }

    /// - Parameter source: Gives the store, if that is not a directory.
    package func removeFiles(from source: ArchiveSource = ArchiveSource()) throws(StorageError) {
        guard let basePath else { return }
        // Its writer may not have made it durable yet. If another pruner has removed it, that one does the rest too.
        do { for path in [basePath, directory] where !source.isRemote { try FileOperations.synchronize(path) } } catch {
            guard FileOperations.isAbsent(basePath) else { throw error }
            throw .rejected("\(basePath) was removed meanwhile, as by another pruner, so nothing more was; prune again")
        }
        guard let store = source.store as? any ArchiveStore else {
            throw .rejected("--restore-command cannot remove files")
        }
        try store.remove(files, in: directory, scratch: source.makeScratchPath, source.cancellation)
    }
}

extension HistoryFile {
    fileprivate func precedes(_ base: HistoryPosition) -> Bool { start < base.index && end <= base.index }
}
