import Archiving
import History
import StorageFiles

extension Archive {
    /// The elements of `directories` that a person may want to restore to their end: the latest timeline if the records tell
    /// it, and otherwise each that no other continues. Their times cannot choose, because a lost cluster's clock may have
    /// been ahead.
    func heads() -> [String] {
        if let latest = latest?.timeline { return directories.filter { Archive.timeline(of: $0) == latest } }
        guard directories.count > 1 else { return directories }
        let spans: [Span] = directories.compactMap { try? Span($0, source) }
        let continued: [String] = spans.filter { span in spans.contains { $0.continues(span) } }.map(\.files.path)
        return directories.filter { !continued.contains($0) }
    }

    /// The first and the last state of a timeline.
    private struct Span {
        let files: ArchivedTimeline
        let start: HistoryPosition
        let end: HistoryPosition

        init?(_ directory: String, _ source: ArchiveSource) throws(StorageError) {
            files = try ArchivedTimeline(directory, source: source)
            let windows: [RetainedWindow] = try files.outline().windows
            guard let first = windows.first, let last = windows.last else { return nil }
            start = first.start
            end = last.end
        }

        /// Whether it starts at a state of the other. Once it has been pruned, it starts after that one in every respect.
        func continues(_ other: Span) -> Bool {
            guard start.index > other.start.index else { return false }
            if start.index > other.end.index {
                return start.time >= other.end.time && start.revision >= other.end.revision
            }
            return (try? other.files.position(at: start.index))?.time == start.time
        }
    }
}
