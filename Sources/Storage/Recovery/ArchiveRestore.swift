import History
import Presentation
import Storage

/// A point-in-time restore from an archive. Creating it only chooses the state, so that the operator can see that first.
package struct ArchiveRestore {
    package struct Report: Sendable {
        package let directory: String
        package let identity: Identity
        package let replay: HistoryReplay.Report
    }

    package let timeline: Timeline
    /// The state to restore.
    package let target: HistoryPosition
    /// The last state of the timeline.
    package let newest: HistoryPosition
    /// Added to the revision and the v2 index.
    package let bump: UInt64
    private let history: HistoryDirectory
    private let unreadableTimelines: [String]

    /// The bump that etcd's documentation recommends for Kubernetes.
    private static let bumpStep: UInt64 = 1_000_000_000

    /// - Parameters:
    ///   - moment: Nil chooses the end of the archive.
    ///   - bump: Nil chooses one that leads well past every revision in the archive.
    package init(_ path: String, timeline: String? = nil, to moment: Moment? = nil, in space: KeySpace = .v3, bump: UInt64? = nil)
        throws(RecoveryError)
    {
        let archive = try Archive.require(path)
        let history = try archive.open(timeline: timeline)
        guard let newest = history.windows.last?.end, let timeline = history.timeline else {
            throw history.refusal("no file of the archive is readable")
        }
        let target = try history.position(at: moment ?? .time(.max), in: space)
        (self.history, self.timeline, self.target, self.newest) = (history, timeline, target, newest)
        // Clients may have seen the revisions of the other timelines too.
        let others = archive.directories.filter { $0 != history.path }.map {
            (path: $0, end: try? HistoryDirectory(archived: $0).windows.last?.end)
        }
        unreadableTimelines = others.filter { $0.end == nil }.map(\.path)
        // Each of those may have begun with a bump of its own.
        let allowance = UInt64(unreadableTimelines.count) * Self.bumpStep
        self.bump = bump ?? Self.defaultBump(from: target, past: others.compactMap(\.end) + [newest]) + allowance
    }

    /// A round number, so that members get the same one from copies of the archive that end at different entries.
    private static func defaultBump(from target: HistoryPosition, past ends: [HistoryPosition]) -> UInt64 {
        let distances = KeySpace.allCases.flatMap { space in
            ends.map { max(0, $0.revision(of: space)) - max(0, target.revision(of: space)) }
        }
        return ((UInt64(clamping: distances.max() ?? 0) + bumpStep / 2) / bumpStep + 1) * bumpStep
    }

    /// Defects of the archive that do not prevent this restore.
    package var notices: [String] {
        history.unreadable.map { "not used: \($0.error)" } + history.gaps.map { "the archive has a gap: \($0.text)" }
            + history.ignoredFileNotices
            + unreadableTimelines.map { "\($0) is unreadable; it may be newer, and have revisions beyond the bump" }
    }

    /// - Parameter member: The member to create. Its `indexBump` is replaced with `bump`.
    package func run(as member: Restore, into path: String, progress: ProgressReport? = nil) throws(RecoveryError) -> Report {
        var member = member
        member.indexBump = bump
        return try DirectoryBuilder(path).build(
            { (directory: DataDirectory) throws(StorageError) in
                let replayed = try HistoryReplay(history: history, progress: progress)
                    .run(upTo: target.index, into: directory.stateDatabase)
                Failpoint.hit("restore.replayed")
                guard StateMark(replayed.state).position == target else {
                    throw .rejected("\(history.path) changed during the restore; run etcliteutl verify on it, and try again")
                }
                let description = "restored from the archive of timeline \(timeline) at index \(target.index)"
                let options = try member.options(for: Restore.Origin(replayed.state, of: timeline, description: description))
                _ = try BackupFile.startCluster(in: directory, from: history.path, as: options)
                return Report(directory: path, identity: options.identity, replay: replayed)
            }, beforeRename: { Failpoint.hit("restore.before-rename") })
    }
}

extension HistoryDirectory {
    /// Resolves a moment to a state that can be restored.
    fileprivate func position(at moment: Moment, in space: KeySpace) throws(RecoveryError) -> HistoryPosition {
        let position: HistoryPosition
        do throws(HistoryError) {
            position = try history.position(at: history.index(at: moment, in: space))
            if case .time(let time) = moment, position.index == windows.last?.end.index, unreadableAfterEnd.isEmpty {
                try TimeSearch.require(time, isNear: position)
            }
        } catch {
            switch error {
            case .notRetained: throw refusal("the archive does not have the state at that moment")
            case .notYet(let last):
                throw refusal("the archive ends before that moment, at \(last.label) and revision \(last.revision)")
            case .unclearTime(let unclear): throw refusal(unclear.message)
            case .unreadable(let reason): throw refusal(reason)
            }
        }
        if case .time = moment, position.index == windows.last?.end.index, !unreadableAfterEnd.isEmpty {
            throw refusal("the archive continues after \(position.label), but those entries cannot be read")
        }
        guard restorable.contains(where: { $0.contains(position.index) }) else {
            throw refusal("\(position.label) cannot be restored, because no base snapshot is followed by all entries up to it")
        }
        guard position.index > 0 else { throw refusal("the first entry has index 1") }
        return position
    }

    /// An error that says what the archive lacks, and what it can restore.
    fileprivate func refusal(_ problem: String) -> RecoveryError {
        let facts = gaps.map { "gap: \($0.text)" } + unreadable.map(\.error.description) + ["restorable: \(restorableText)"]
        let fetch = "fetch the missing files from another copy of the archive, or from a member's history directory"
        let remedy =
            restorable.last.map { "Choose a restorable state, such as --to \($0.end.index), or \(fetch)" }
            ?? "To restore, \(fetch)"
        return .rejected("\(path): \(problem)\n" + facts.map { "  \($0)\n" }.joined() + remedy)
    }

    /// Names the files that look like renamed segments or base snapshots, since one of them may be the end of the archive.
    var ignoredFileNotices: [String] {
        let path = Archive.locate(path).directory
        return FileOperations.names(in: path).filter { name in
            !name.hasPrefix(".") && name.contains(".db") && HistoryFile(name: name) == nil
                && !["-journal", ".partial"].contains(where: name.hasSuffix)
        }.map { "\(path)/\($0) is ignored, because it does not have the name of a segment or a base snapshot" }
    }
}
