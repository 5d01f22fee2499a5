import History
import HistoryStore
import OperatorText
import StateStore
import StateTransfer
import StorageFiles

/// A point-in-time restore from an archive. Creating it only chooses the state, so that the operator can see that
/// first.
package struct ArchiveRestore {
    package struct Report: Sendable {
        package let directory: String
        package let identity: Identity
        package let replay: HistoryReplay.Report
        /// Warnings for the operator.
        package let notices: [String]
    }

    package let timeline: Timeline
    /// The state to restore.
    package let target: HistoryPosition
    /// The last state of the timeline.
    package let newest: HistoryPosition
    /// Added to the revision and the v2 index.
    package let bump: UInt64
    /// Whether the bump is a default that another timeline has raised.
    private let isBumpRaised: Bool
    private let files: ArchivedTimeline
    private let isDisputed: Bool
    /// A notice for each other timeline whose end is unknown.
    private let unreadableTimelines: [String]

    /// - Parameters:
    ///   - takesLatest: Whether a remote's latest timeline is the default; see `Archive.openLatest`.
    ///   - moment: Nil chooses the end of the archive.
    ///   - bump: Nil chooses one that leads well past every revision in the archive.
    package init(
        _ path: String, source: ArchiveSource = ArchiveSource(), timeline: String? = nil, takesLatest: Bool = false,
        to moment: Moment? = nil,
        in space: KeySpace = .v3, bump: UInt64? = nil
    )
        throws(StorageError)
    {
        let archive = try Archive.require(path, source: source)
        let files = try takesLatest ? archive.openLatest(unless: timeline) : archive.open(timeline: timeline)
        let isChosen: Bool = timeline != nil
        let moment = moment ?? .latest
        let part = try files.open(files.range(around: moment, in: space), withBases: false)
        let outline = try files.outline(withTimes: false)
        guard let newest = outline.windows.last?.end, let timeline = outline.timeline else {
            throw files.rejection("no file of the archive is readable")
        }
        isDisputed = Disputes(try source.list(files.directory)).contains(timeline)
        guard isChosen || !isDisputed else {
            throw .rejected(
                "\(path): \(Disputes.explanation(of: timeline)). It has: \(try files.describedOutline().restorableText)\n"
                    + "If that cluster's data directory or a newer backup exists, use that. To accept this history, "
                    + "run etcliteutl with --timeline \(timeline)")
        }
        let target = try files.position(at: moment, in: space, of: part.history)
        self.files = files
        self.timeline = timeline
        self.target = target
        self.newest = newest
        let others = TimelineEnds(of: archive, except: files.path)
        unreadableTimelines = others.notices
        self.bump = bump ?? Self.defaultBump(from: target, past: [newest] + others.positions) + others.allowance
        isBumpRaised = bump == nil && self.bump != Self.defaultBump(from: target, past: [newest])
    }

    /// Rejects a default bump that the other members of the new cluster may not get too, since they would then reject
    /// each other.
    ///
    /// The timeline that has raised it may be that of a member which was restored a minute ago, and started.
    package func requireSharedBump(for member: Restore) throws(StorageError) {
        guard isBumpRaised, !member.otherMembers.isEmpty else { return }
        throw .rejected(
            "another timeline of the archive may have higher revisions, so the default bump can differ between members. "
                + "If a member of the new cluster is restored already, use the --bump-revision that its restore printed. "
                + "Otherwise, restore each member with --bump-revision \(bump)")
    }

    /// A round number, so that members get the same one from copies of the archive that end at different entries.
    private static func defaultBump(from target: HistoryPosition, past ends: [HistoryPosition]) -> UInt64 {
        let distances = KeySpace.allCases.flatMap { space in
            ends.map { max(0, $0.revision(of: space)) - max(0, target.revision(of: space)) }
        }
        let step = TimelineEnds.bumpStep
        return ((UInt64(clamping: distances.max() ?? 0) + step / 2) / step + 1) * step
    }

    /// The defects of the archive that have been seen so far, and do not prevent this restore.
    package var notices: [String] {
        var defects: [String]
        do throws(StorageError) {
            var outline = try files.outline(withTimes: false)
            if outline.windows.count > 1 { outline = try files.describedOutline() }
            defects =
                outline.unreadable.map { "not used: \($0.error)" }
                + outline.gaps.map { "the archive has a gap: \($0.text)" }
            if !outline.gaps.isEmpty { defects += files.remedyForGaps }
        } catch { defects = [error.description] }
        if isDisputed { defects.append(Disputes.explanation(of: timeline)) }
        return defects + files.ignoredFileNotices + unreadableTimelines + files.freshnessNotices
    }

    /// Opens the base snapshot and the segments up to the target, which were so far judged by their names.
    @discardableResult
    package func openFiles(progress: ProgressReport? = nil) throws(StorageError) -> HistoryDirectory {
        let history = try files.openFromBase(target.index...target.index, progress: progress)
        try files.requireRestorable(target)
        return history
    }

    /// Goes back to an earlier base snapshot if the last one proves to be corrupt.
    private func replay(_ history: HistoryDirectory, into path: String, _ progress: ProgressReport?)
        throws(StorageError)
        -> HistoryReplay.Report
    {
        do { return try HistoryReplay(history: history, progress: progress).run(upTo: target.index, into: path) } catch
        {
            guard case .corrupted(let file, _, _) = error, let base = history.bases.first(where: { $0.path == file }),
                files.exclude(base.file, because: error), let earlier = try? openFiles(progress: progress)
            else { throw error }
            var report = try replay(earlier, into: path, progress)
            report.skipped.insert(error, at: 0)
            return report
        }
    }

    /// - Parameter member: The member to create. Its `indexBump` is replaced with `bump`.
    package func run(as member: Restore, with builder: DirectoryBuilder, progress: ProgressReport? = nil)
        throws(StorageError)
        -> Report
    {
        try requireSharedBump(for: member)
        let history = try openFiles(progress: progress)
        var member = member
        member.indexBump = bump
        return try builder.build(
            { (directory: DataDirectory) throws(StorageError) in
                let replayed = try replay(history, into: directory.stateDatabase, progress)
                Failpoint.hit("restore.replayed")
                guard StateMark(replayed.state).position == target else {
                    throw .rejected(
                        "\(history.path) changed during the restore; run etcliteutl verify on it, and try again")
                }
                let reader = try StateReader(path: directory.stateDatabase, as: .immutable)
                let voters = try reader.configuration().voters.count
                reader.close()
                let notices =
                    try ExcludedPrefixes.notices(forFile: directory.stateDatabase)
                    + member.membershipNotices(votersOfSource: voters)
                let description = "restored from the archive of timeline \(timeline) at index \(target.index)"
                let options = try member.options(
                    for: Restore.Origin(replayed.state, of: timeline, description: description))
                _ = try BackupFile.startCluster(in: directory, from: history.path, as: options)
                return Report(directory: builder.path, identity: options.identity, replay: replayed, notices: notices)
            }, beforeRename: { Failpoint.hit("restore.before-rename") })
    }
}

extension ArchivedTimeline {
    /// Resolves a moment to a state that can be restored.
    ///
    /// - Parameter history: The part around the moment.
    fileprivate func position(at moment: Moment, in space: KeySpace, of history: RecordedHistory) throws(StorageError)
        -> HistoryPosition
    {
        let outline = try outline(withTimes: false)
        let position: HistoryPosition
        do throws(HistoryError) {
            if case .index(let index) = moment { try outline.windows.require(after: index, upTo: index) }
            let sequel = outline.sequel(of: history)
            position = try history.position(at: history.index(at: moment, in: space, followedBy: sequel))
        } catch {
            switch error {
            case .notRetained:
                throw rejection("the archive does not have the state at that point in time", mayLackEnd: false)
            case .notYet(let last):
                throw rejection(
                    "the archive ends before that point in time, at \(last.label) and revision \(last.revision)")
            case .unclearTime(let unclear): throw rejection(unclear.message, mayLackEnd: unclear.reason == .pastEnd)
            case .unreadable(let reason): throw rejection(reason)
            }
        }
        try requireRestorable(position)
        return position
    }

    fileprivate func requireRestorable(_ position: HistoryPosition) throws(StorageError) {
        guard try outline(withTimes: false).restorable.contains(where: { $0.contains(position.index) }) else {
            throw rejection(
                "\(position.label) cannot be restored, because no base snapshot is followed by all entries up to it")
        }
        guard position.index > 0 else { throw rejection("the first entry has index 1") }
    }

    /// An error that says what the archive lacks, and what it can restore.
    ///
    /// - Parameter mayLackEnd: False if later files would not help. Missing files are then blamed only for a defect.
    fileprivate func rejection(_ problem: String, mayLackEnd: Bool = true) -> StorageError {
        do {
            return try describedOutline().rejection(
                problem, unreadableStart: unreadableStart, remedyForGaps: remedyForGaps, mayLackEnd: mayLackEnd)
        } catch { return error }
    }
}

extension HistoryExtent {
    fileprivate func sequel(of part: RecordedHistory) -> RecordedHistory.Sequel {
        // Otherwise the file with the next entry has proved to be unusable.
        guard let end = windows.last?.end, end.index == part.windows.last?.end.index else {
            return .unreadable("the archive does not have the state at that point in time")
        }
        return unreadableAfterEnd.isEmpty
            ? .unknown : .unreadable("the archive continues after \(end.label), but those entries cannot be read")
    }

    fileprivate func rejection(
        _ problem: String, unreadableStart: StorageError?, remedyForGaps: [String], mayLackEnd: Bool
    )
        -> StorageError
    {
        let errors = [unreadableStart].compactMap { $0 } + unreadable.map(\.error)
        let facts = gaps.map { "gap: \($0.text)" } + errors.map(\.description) + ["restorable: \(restorableText)"]
        // A file that is too new or too large may be intact, so an earlier state would lose writes for no reason.
        if let newer = unreadable.map(\.error).first(where: \.isNewerFormat) {
            return .rejected("\(path): \(problem)\n  restorable with this release: \(restorableText)\n\(newer)")
        }
        if let full = unreadable.map(\.error).first(where: { $0.writeStall == .diskFull }) {
            return .rejected(
                "\(path): \(problem)\n  restorable with the present space: \(restorableText)\n\(full.commandMessage)")
        }
        let fetch = "fetch the missing files from another copy of the archive, or from a member's history directory"
        let alternative: String = mayLackEnd || !gaps.isEmpty || !errors.isEmpty ? ", or \(fetch)" : ""
        let remedy =
            restorable.last.map { "Choose a restorable state, such as --to \($0.end.index)\(alternative)" }
            ?? "To restore, \(fetch)"
        let merge = gaps.isEmpty ? "" : remedyForGaps.map { "; " + $0 }.joined()
        return .rejected("\(path): \(problem)\n" + facts.map { "  \($0)\n" }.joined() + remedy + merge)
    }
}
