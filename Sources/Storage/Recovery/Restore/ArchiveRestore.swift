import Archiving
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
        package let member: Restore.NewMember
        package let replay: HistoryReplay.Report
        /// Warnings for the operator.
        package let notices: [String]
        /// Whether the result is meant to have the latest state, but is from the history of a stopped member of several.
        package let isDoubtful: Bool
    }

    package let timeline: Timeline
    /// The state to restore.
    package let target: HistoryPosition
    /// The last state of the timeline.
    package let newest: HistoryPosition
    /// The highest revision or v2 index of all timelines.
    private let knownEnd: UInt64
    private let files: ArchivedTimeline
    private let isOpenEnded: Bool
    /// A notice for each other timeline whose end is unknown.
    private let unreadableTimelines: [String]

    /// - Parameters:
    ///   - takesLatest: Whether a remote's latest timeline is the default; see `Archive.openLatest`.
    ///   - moment: Nil chooses the end of the archive.
    package init(
        _ path: String, source: ArchiveSource = ArchiveSource(), timeline: String? = nil, takesLatest: Bool = false,
        to moment: Moment? = nil,
        in space: KeySpace = .v3
    )
        throws(StorageError)
    {
        let archive = try Archive.require(path, source: source)
        let files = try takesLatest ? archive.openLatest(unless: timeline) : archive.open(timeline: timeline)
        let moment = moment ?? .latest
        let part = try files.open(files.range(around: moment, in: space), withBases: false)
        let outline = try files.outline(withTimes: false)
        guard let newest = outline.windows.last?.end, let timeline = outline.timeline else {
            throw files.rejection("no file of the archive is readable")
        }
        let target = try files.position(at: moment, in: space, of: part.history)
        self.files = files
        isOpenEnded = moment == .latest
        self.timeline = timeline
        self.target = target
        self.newest = newest
        let others = TimelineEnds(of: archive, except: files.path)
        unreadableTimelines = others.notices
        knownEnd = max(newest.counters.highest, others.highest)
    }

    /// The member, as it is restored from this archive.
    package func informed(_ member: Restore) -> Restore {
        var member = member
        member.knownEnd = max(member.knownEnd, knownEnd)
        return member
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
        return defects + files.disputeNotices + files.ignoredFileNotices + unreadableTimelines + files.freshnessNotices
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

    package func run(as member: Restore, with builder: DirectoryBuilder, progress: ProgressReport? = nil)
        throws(StorageError)
        -> Report
    {
        let history = try openFiles(progress: progress)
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
                let origin = "restored from the archive of timeline \(timeline) at index \(target.index)"
                let new = try informed(member).startCluster(
                    in: directory, from: history.path, of: timeline.cluster, origin: origin)
                let isDoubtful = isOpenEnded && files.isOfStoppedMember && voters > 1
                return Report(
                    directory: builder.path, member: new, replay: replayed,
                    notices: member.membershipNotices(votersOfSource: voters) + new.notices
                        + (isDoubtful ? [Doubt.stoppedMemberNotice] : []), isDoubtful: isDoubtful)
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
