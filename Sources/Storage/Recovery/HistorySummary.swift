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
    package let bytes: Int
    /// As the member last saw them.
    package let shortages: [HistoryShortage]
    /// The errors of unreadable files.
    package private(set) var problems: [String] = []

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

    /// Summarizes each timeline. Most files are judged by their names.
    package static func timelines(of archive: Archive, progress: ProgressReport? = nil) -> [HistorySummary] {
        archive.directories.sorted().map { path in
            progress?("reading \(path)", 0, nil)
            return HistorySummary(summarizing: path) { () throws(StorageError) in
                let timeline = try ArchivedTimeline(path, source: archive.source)
                var bases: [HistoryPosition?] = []
                for file in timeline.files where file.isBase { bases.append(try timeline.position(at: file.start)) }
                return (try timeline.outline(), bases.compactMap { $0 }, timeline.files.count { !$0.isBase })
            }
        }
    }
}
