import History
import Storage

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
    /// The errors of unreadable files.
    package private(set) var problems: [String] = []

    init(_ path: String, open: () throws(StorageError) -> HistoryDirectory) {
        self.path = path
        timeline = Archive.timeline(of: path)
        let (directory, prefix) = Archive.locate(path)
        bytes = HistoryFile.all(in: directory, prefix: prefix).reduce(0) {
            $0 + (FileOperations.size(directory + "/" + $1.name) ?? 0)
        }
        do {
            let files = try open()
            (timeline, windows, gaps, restorable) = (files.timeline, files.windows, files.gaps, files.restorable)
            (bases, segments) = (files.bases.map(\.mark.position), files.segments.count)
            problems = files.unreadable.map(\.error.description)
        } catch { problems = [error.description] }
    }

    /// Summarizes each timeline. Only the headers of the files are read.
    package static func timelines(of archive: Archive, progress: ProgressReport? = nil) -> [HistorySummary] {
        archive.directories.sorted().map { path in
            progress?("reading \(path)", 0, nil)
            return HistorySummary(path) { () throws(StorageError) in try HistoryDirectory(archived: path) }
        }
    }
}
