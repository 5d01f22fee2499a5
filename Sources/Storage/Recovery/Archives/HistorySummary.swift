import Archiving
import History
import HistoryStore
import StateStore
import StorageFiles

/// The extent of a member's history, or of one timeline of an archive.
package struct HistorySummary: Sendable {
    package let path: String
    package private(set) var timeline: Timeline?
    package private(set) var windows: [RetainedWindow] = []
    package private(set) var gaps: [HistoryDirectory.Gap] = []
    /// The states that `replay` or `restore --archive` can build.
    package private(set) var restorable: [RetainedWindow] = []
    package private(set) var bases: [HistoryPosition] = []
    package private(set) var segments = 0
    package private(set) var bytes: Int
    /// As the member last saw them.
    package let shortages: [HistoryShortage]
    /// The errors of unreadable files.
    package private(set) var problems: [String] = []
    /// Whether the records of a remote show that this timeline has replaced the others.
    package private(set) var isLatest = false
    /// Whether a running cluster has objected to the timeline.
    package private(set) var isDisputed: Bool = false
    /// Whether its last entry is known, and the state there can be built.
    private var isEndRestorable: Bool = false
    /// See `Archive.heads`.
    private var isHead: Bool = false

    init(
        summarizing path: String,
        read: () throws(StorageError) -> (any HistoryExtent, bases: [HistoryPosition], segments: Int)
    ) {
        self.path = path
        shortages = HistoryShortage.read(in: path)
        timeline = Archive.timeline(of: path)
        let (directory, prefix) = Archive.locate(path)
        bytes = HistoryFile.all(in: directory, prefix: prefix).reduce(0) {
            $0 + (FileOperations.size(directory + "/" + $1.name) ?? 0)
        }
        do {
            let (files, positions, count) = try read()
            timeline = files.timeline
            windows = files.windows
            gaps = files.gaps
            restorable = files.restorable
            bases = positions
            segments = count
            isEndRestorable =
                !windows.isEmpty && restorable.last?.end == windows.last?.end && files.unreadableAfterEnd.isEmpty
            problems = files.unreadable.map(\.error.description)
        } catch { problems = [error.description] }
    }

    /// Adds the entries after `flushed`, which a running member has yet to record. Commands read them from its log.
    mutating func extend(from flushed: UInt64, to end: HistoryPosition) {
        func extended(_ window: RetainedWindow) -> RetainedWindow {
            window.end.index == flushed ? RetainedWindow(start: window.start, end: end) : window
        }
        windows = windows.map(extended)
        restorable = restorable.map(extended)
    }

    /// The reason why the newest state of an archive cannot be restored; nil if it can.
    ///
    /// - Parameter timelines: The result of `timelines`.
    package static func obstacle(in timelines: [HistorySummary]) -> String? {
        for summary in timelines where summary.isHead {
            if summary.isDisputed, let timeline = summary.timeline { return Disputes.explanation(of: timeline) }
            guard summary.isEndRestorable else { return "the newest state of \(summary.path) cannot be restored" }
        }
        return nil
    }

    /// Summarizes each timeline, in the order in which they end. Most files are judged by their names.
    package static func timelines(of archive: Archive, progress: ProgressReport? = nil) -> [HistorySummary] {
        let heads: [String] = archive.heads()
        let summaries = archive.directories.sorted().map { path in
            progress?("reading \(path)", 0, nil)
            var opened: ArchivedTimeline?
            var summary = HistorySummary(summarizing: path) { () throws(StorageError) in
                let timeline = try ArchivedTimeline(path, source: archive.source)
                opened = timeline
                // Leaves out the oldest files if they cannot be read.
                _ = try timeline.outline()
                let bases = try timeline.basePositions()
                return (try timeline.outline(), bases, timeline.files.count { !$0.isBase })
            }
            if archive.source.isRemote { summary.bytes = opened?.listedBytes ?? 0 }
            if let error = opened?.unreadableStart { summary.problems.append(error.description) }
            summary.isHead = heads.contains(path)
            summary.isLatest = summary.timeline != nil && summary.timeline == archive.latest?.timeline
            if let timeline = summary.timeline, let listing = try? archive.source.list(Archive.locate(path).directory) {
                summary.isDisputed = Disputes(listing).contains(timeline)
            }
            return summary
        }
        return summaries.sorted { $0.windows.last?.end.time ?? .min < $1.windows.last?.end.time ?? .min }
    }
}
