import Archiving
import Glibc
import History
import HistoryStore
import StateTransfer
import StorageFiles

/// Proves that an archive or a backup can be restored, by restoring it into a scratch directory.
package struct RestoreVerification: Sendable {
    /// The result for one timeline of an archive.
    package struct TimelineResult: Sendable {
        package let path: String
        package var timeline: Timeline?
        package var segments = 0
        package var bases = 0
        package var end: HistoryPosition?
        package var gaps: [HistoryDirectory.Gap] = []
        /// One for each window without gaps that could be replayed to its end.
        package var replays: [HistoryReplay.Report] = []
    }

    /// Nil for an archive, and for a backup that could not be restored.
    package private(set) var backup: CopyManifest?
    package private(set) var timelines: [TimelineResult] = []
    package private(set) var problems: [String] = []
    /// Whether one of the problems is a file that a later release wrote.
    package private(set) var hasNewerFormat = false
    package private(set) var notices: [String] = []
    private let since: Moment?

    /// - Parameters:
    ///   - remote: The store of an archive that is not in a local directory.
    ///   - timeline: The timeline of an archive to test; nil tests all.
    ///   - since: Tests an archive only from the last base snapshot before this moment on; nil tests all of it.
    ///   - scratchParent: The directory in which to restore; nil uses `TMPDIR`.
    /// - Throws: If the test could not be made. Defects of the input are `problems`.
    package init(
        _ path: String, remote: (any ArchiveReader)? = nil, timeline: String? = nil, since: Moment? = nil,
        scratchParent: String? = nil, progress: ProgressReport? = nil
    )
        throws(StorageError)
    {
        self.since = since
        guard remote != nil || access(path, R_OK) == 0 else {
            throw .failed("\(path): \(FileOperations.errorText(errno))")
        }
        let scratch = try ScratchDirectory(prefix: scratchParent.map { $0 + "/etclite" })
        defer { withExtendedLifetime(scratch) {} }
        guard remote != nil || SourceKind(assuming: path).hasHistory else {
            guard since == nil else { throw .rejected("\(path) is not an archive; omit --since") }
            do {
                var restore: Restore = Restore(name: nil, peerURLs: nil, bump: 0)
                restore.mayDropAuth = true
                restore.isMembershipExplicit = true
                let restored: Restore.Report = try restore.run(path, into: scratch.path + "/data")
                backup = restored.backup
                if restored.isDoubtful { notices += restored.notices }
            } catch {
                guard !error.isIOFailure else {
                    throw .failed(
                        "\(error); if the scratch directory is the cause, choose another place with --scratch-dir")
                }
                report(error)
            }
            return
        }
        let archive: Archive
        do throws(StorageError) {
            archive = try Archive.require(
                path, source: ArchiveSource(remote, scratchPrefix: scratch.path + "/files"))
        } catch .rejected(let text) where remote == nil {
            throw .rejected("\(path) is not an etclite data directory, and \(text)")
        }
        for directory in try timeline.map({ (id) throws(StorageError) in [try archive.open(timeline: id).path] })
            ?? archive.directories
        {
            if timeline == nil, isSuperseded(directory, in: archive) {
                notices.append("\(directory) was not verified: it ended before --since, and another has replaced it")
                continue
            }
            try verify(directory, from: archive.source, in: scratch.path, progress)
        }
        let heads: [String] = timeline == nil ? archive.heads() : timelines.map(\.path)
        judgeEnds(of: timelines.filter { heads.contains($0.path) }, in: archive, isChosen: timeline != nil)
        guard let records = archive.source.records else { return }
        if let latest = archive.latest, records.ends[latest.timeline, default: 0] == 0 {
            problems.append("all files of the latest timeline, \(latest.timeline), are missing")
        }
        if let obstacle = records.obstacle(in: path) { notices.append("--initial-restore would wait: " + obstacle) }
        if let lapse = records.lapse(in: path) { notices.append(lapse) }
    }

    /// Reports the timelines that are sound, but may not have the cluster's latest state.
    private mutating func judgeEnds(of heads: [TimelineResult], in archive: Archive, isChosen: Bool) {
        for head in heads {
            let disputes: [String] = (try? ArchivedTimeline(head.path, source: archive.source))?.disputeNotices ?? []
            if isChosen { notices += disputes } else { problems += disputes }
        }
        guard case .time(let time)? = since, let end = heads.compactMap(\.end).max(by: { $0.time < $1.time }),
            (try? TimeSearch.require(time, isNear: end)) == nil
        else { return }
        problems.append("the archive ends at \(end.label), long before --since; check that the cluster still feeds it")
    }

    /// Whether a timeline of `--archive-remote` ends before `since`, and a return would restore another.
    ///
    /// A lost cluster may leave a gap or half a file at its end. Nothing ever removes those, so they would fail every
    /// scheduled verification, and hold back the pruning that follows it.
    private func isSuperseded(_ path: String, in archive: Archive) -> Bool {
        guard case .time(let time)? = since, let latest = archive.latest?.timeline,
            let own = Archive.timeline(of: path), own != latest
        else { return false }
        let outline = try? ArchivedTimeline(path, source: archive.source).outline(withTimes: false)
        if let end = outline?.windows.last?.end { return end.time < time }
        // Its files may be in cold storage by now. It has ended before its successor began.
        let start = try? archive.open(timeline: latest.description).outline().windows.first?.start.time
        return start.map { $0 < time } ?? false
    }

    /// The first lack of scratch space. It makes sound files look unreadable, so no problem is reported then.
    private var fullDisk: StorageError?

    private static let maxAttempts = 3

    /// Starts again if files have vanished meanwhile, because pruning would otherwise look like lost files.
    private mutating func verify(
        _ path: String, from source: ArchiveSource, in scratch: String, _ progress: ProgressReport?
    )
        throws(StorageError)
    {
        let before = self
        for _ in 1...Self.maxAttempts {
            self = before
            var result = TimelineResult(path: path, timeline: Archive.timeline(of: path))
            var listed: ArchivedTimeline?
            do throws(StorageError) {
                let timeline = try ArchivedTimeline(path, source: source)
                listed = timeline
                try test(timeline, &result, in: scratch, progress)
            } catch { report(error) }
            if let fullDisk { throw .failed("\(fullDisk); choose another place with --scratch-dir") }
            timelines.append(result)
            guard problems != before.problems, listed?.hasVanishedFiles == true else { return }
        }
        notices.append(
            "\(path): files were removed during each attempt, which may explain its problems; verify it again")
    }

    private mutating func test(
        _ timeline: ArchivedTimeline, _ result: inout TimelineResult, in scratch: String, _ progress: ProgressReport?
    )
        throws(StorageError)
    {
        let start = try firstIndex(in: timeline)
        let history =
            if start > 0 { try timeline.openFromBase(start...UInt64.max, progress: progress) } else {
                try timeline.open(progress: progress)
            }
        if start > 0, let first = history.windows.first?.start, timeline.files.first?.start ?? 0 < first.index {
            notices.append("\(history.path): because of --since, the files before \(first.label) were not verified")
        }
        result.timeline = history.timeline
        result.gaps = history.gaps
        result.end = history.windows.last?.end
        result.segments = history.segments.count
        result.bases = history.bases.count
        for file in history.unreadable { report(file.error) }
        problems += history.gaps.map { "\(history.path) has a gap: \($0.text)" }
        if !history.gaps.isEmpty { notices += timeline.remedyForGaps }
        if history.windows.count > 1, history.endedBeforeFirstSegment {
            notices.append("\(history.path) has only base snapshots, as when it was lost before its first segment")
        }
        if let error = timeline.unreadableStart, start <= timeline.files.first?.start ?? 0 { report(error) }
        notices += timeline.ignoredFileNotices + timeline.freshnessNotices
        checkFiles(of: history, progress)
        var replay = HistoryReplay(history: history, progress: progress)
        replay.startsAtOldest = true
        let audit = ChangeAudit(of: history, scratch: scratch + "/changes")
        replay.audit = audit
        defer { for error in audit.findings { report(error) } }
        for window in history.windows {
            guard let restorable = history.restorable.first(where: { $0.end == window.end }) else {
                problems.append(
                    "\(history.path): \(window.start.label) to \(window.end.label) cannot be restored: no base snapshot is among them"
                )
                continue
            }
            if restorable.start != window.start, restorable.start.index > start {
                notices.append("\(history.path): the states before \(restorable.start.label) have no base snapshot")
            }
            do throws(StorageError) {
                let replayed = try replay.run(upTo: window.end.index, into: scratch + "/state.db")
                try FileOperations.remove(scratch + "/state.db")
                for error in replayed.skipped { report(error) }
                result.replays.append(replayed)
            } catch .diskFull(let text) { throw .diskFull(text) } catch { report(error) }
        }
        if history.windows.isEmpty {
            problems.append(
                "\(history.path) has nothing that can be restored; unpack or fetch its files, or move it away")
        }
    }

    /// An index that is not after `since`. It lies within a file, so that a gap around that moment is found.
    private func firstIndex(in timeline: ArchivedTimeline) throws(StorageError) -> UInt64 {
        guard let since else { return 0 }
        let index = try timeline.range(around: since, in: .v3).lowerBound
        return min(index, timeline.files.filter { $0.start <= index }.map(\.end).max() ?? 0)
    }

    /// Reads every page of every file, including the copies that a replay does not need.
    private mutating func checkFiles(of history: HistoryDirectory, _ progress: ProgressReport?) {
        let total = UInt64(history.segments.count + history.bases.count)
        for (number, segment) in history.segments.enumerated() {
            progress?("checking the files", UInt64(number), total)
            do { try segment.open().verify() } catch { report(error) }
        }
        for (number, base) in history.bases.enumerated() {
            progress?("checking the files", UInt64(history.segments.count + number), total)
            do { try base.verify() } catch { report(error) }
        }
    }

    private mutating func report(_ error: StorageError) {
        if case .diskFull = error { fullDisk = fullDisk ?? error }
        if error.isNewerFormat { hasNewerFormat = true }
        if !problems.contains(error.description) { problems.append(error.description) }
    }
}
