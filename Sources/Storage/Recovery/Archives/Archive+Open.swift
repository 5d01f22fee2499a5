import Archiving
import Glibc
import History
import HistoryStore
import OperatorText
import StorageFiles

extension Archive {
    /// Like `init`, but explains why a path is no archive.
    package static func require(_ path: String, source: ArchiveSource = ArchiveSource()) throws(StorageError) -> Archive
    {
        guard source.isRemote || access(path, R_OK) == 0 else {
            throw .failed("\(path): \(FileOperations.errorText(errno))")
        }
        if source.isRemote { _ = try source.list(path) }
        if let archive = Archive(path, source: source) { return archive }
        if FileOperations.isDirectory(path) { _ = try source.list(path) }
        guard !source.store.hasRecords else {
            throw .rejected("\(path) lists no data. A wrong password or path looks the same, so check both")
        }
        guard !source.isRemote else {
            throw .rejected(
                "--list-command printed no name of a segment or a base snapshot; make it print one name a line, without a directory"
            )
        }
        throw .rejected(
            "\(path) is not an archive: neither it nor a timeline directory in it has a readable log-* or base-* file; give the "
                + "server's --archive-dir, or a copy of it that is decrypted and has the original file names")
    }

    /// Lists one timeline.
    ///
    /// - Parameter timeline: Its ID. It may be nil only if the archive has a single one, and that is not disputed.
    package func open(timeline: String? = nil) throws(StorageError) -> ArchivedTimeline {
        let named = directories.first { Archive.timeline(of: $0)?.description == timeline && timeline != nil }
        if let directory = named ?? (directories.count == 1 ? directories.first : nil) {
            let opened = try ArchivedTimeline(directory, source: source)
            if timeline == nil { try opened.requireUndisputed() }
            if timeline == nil || named != nil { return opened }
            let outline = try opened.outline()
            if outline.timeline?.description == timeline { return opened }
        }
        let lines = directories.map(describe).sorted { $0.end < $1.end }.map(\.line)
        let problem = timeline.map { "has no timeline \($0)" } ?? "has \(directories.count) timelines"
        throw .rejected("\(path) \(problem):\n\(lines.joined(separator: "\n"))\nChoose one of these with --timeline")
    }

    /// The timeline that the records of a remote show to have replaced all others, or that a person has chosen.
    package var latest: RemoteListing.Target? {
        if case .restore(let target)? = source.records?.verdict { target } else { nil }
    }

    /// Like `open`, but of several timelines takes the latest, if the records tell it.
    ///
    /// After a person has chosen an earlier moment there is no default, because the end of that timeline has the writes
    /// that were to be discarded.
    package func openLatest(unless timeline: String?) throws(StorageError) -> ArchivedTimeline {
        try open(timeline: timeline ?? latest.flatMap { $0.index == nil ? $0.timeline.description : nil })
    }

    /// A line of the list of timelines, and the time of the timeline's last entry.
    private func describe(_ directory: String) -> (line: String, end: Int64) {
        let named = Archive.timeline(of: directory)
        let mark = named != nil && named == latest?.timeline ? " (latest)" : ""
        do {
            let outline = try ArchivedTimeline(directory, source: source).outline()
            let defect = outline.unreadable.last.map { "; \($0.error)" } ?? ""
            let line = "  \(outline.timeline?.description ?? directory): \(outline.restorableText)\(defect)\(mark)"
            return (line, outline.windows.last?.end.time ?? .min)
        } catch { return ("  \(named?.description ?? directory): \(error)\(mark)", .min) }
    }
}

extension ArchivedTimeline {
    /// The timeline, if a running cluster has objected to it.
    var disputed: Timeline? {
        let disputes: Disputes = Disputes(listing)
        // The name of a copied directory need not tell its timeline.
        guard !disputes.isEmpty, let own = timeline ?? (try? outline(withTimes: false))?.timeline else { return nil }
        return disputes.contains(own) ? own : nil
    }

    var disputeNotices: [String] { disputed.map { [Disputes.explanation(of: $0)] } ?? [] }

    fileprivate func requireUndisputed() throws(StorageError) {
        guard let disputed else { return }
        throw .rejected(
            "\(path): \(Disputes.explanation(of: disputed)). It has: \(try describedOutline().restorableText)\n"
                + "If that cluster's data directory or a newer backup exists, use that. To accept this history, "
                + "run etcliteutl with --timeline \(disputed)")
    }

    /// One of the ignored files may be the end of the archive.
    var ignoredFileNotices: [String] {
        ignoredNames.map {
            "\(directory)/\($0) is ignored, because it does not have the name of a segment or a base snapshot"
        }
    }

    /// The extent with the times that can be read, for a message.
    func describedOutline() throws(StorageError) -> any HistoryExtent {
        if let outline = try? outline() { return outline }
        return try outline(withTimes: false)
    }

    /// The advice for an archive with a gap. Only a command can have left the files on several hosts.
    var remedyForGaps: [String] { isOnRemote ? [] : [HistoryDirectory.Gap.remedy] }

    /// Opens the files for a query. If those in a directory have a defect, it opens all, so that the query's error describes the whole
    /// archive.
    func open(for scope: StoreView.Scope, progress: ProgressReport?) throws(StorageError) -> HistoryDirectory {
        let (moments, withBases): ([Moment], Bool) =
            switch scope {
            case .everything: ([], true)
            case .keys(let moment): ([moment ?? .latest], true)
            case .changes(let start, let end): (start.map { [$0, end ?? .latest] } ?? [], false)
            }
        var ranges: [ClosedRange<UInt64>] = []
        for moment in moments {
            var spaces = KeySpace.allCases
            // A store that never reaches a revision would have all later files fetched in search of it.
            if case .revision(let revision) = moment, isOnRemote,
                let end = try outline(withTimes: false).windows.last?.end
            {
                let reaching = spaces.filter { end.revision(of: $0) >= revision }
                if !reaching.isEmpty { spaces = reaching }
            }
            for space in spaces { ranges.append(try range(around: moment, in: space)) }
        }
        if let start = ranges.map(\.lowerBound).min(), let end = ranges.map(\.upperBound).max() {
            let part =
                if withBases { try openFromBase(start...end, progress: progress) } else {
                    try open(start...end, withBases: false, progress: progress)
                }
            // A remote archive may take hours to fetch, and its old files may be out of reach.
            if isOnRemote {
                guard part.windows.isEmpty else { return part }
                let errors = part.unreadable.map { "; \($0.error)" }.joined()
                throw .rejected(
                    "\(path) does not have that point in time\(errors). It has: \(try describedOutline().restorableText)"
                )
            }
            if part.unreadable.isEmpty,
                part.windows.contains(where: { $0.contains(start) && (end == .max || $0.contains(end)) })
            {
                return part
            }
        }
        return try open(withBases: withBases, progress: progress)
    }
}

extension HistoryExtent {
    /// The states that can be restored, for an operator.
    package var restorableText: String {
        let ranges = restorable.map { $0.start == $0.end ? $0.end.label : "\($0.start.label) to \($0.end.label)" }
        return ranges.isEmpty ? "nothing, because no base snapshot is readable" : ranges.joined(separator: ", and ")
    }
}

extension HistoryDirectory.Gap {
    /// A member lacks the entries that it got by a snapshot.
    package static let remedy =
        "if --archive-command writes to each host's own disk, copy the files of all hosts into one directory"

    /// Names the missing entries, and the times between which they were written.
    package var text: String {
        let first = start.index + 1
        let entries = first == end.index ? "entry \(first) is" : "entries \(first) to \(end.index) are"
        return "\(entries) missing, between \(start.timeLabel) and \(end.timeLabel)"
    }
}

extension HistoryPosition {
    /// The index and the time, for an operator.
    package var label: String { time == 0 ? "index \(index)" : "index \(index) (\(timeLabel))" }

    var timeLabel: String {
        time != 0 ? TimeText.exact(time) : revision == 0 ? "index \(index)" : "the creation of the cluster"
    }
}
