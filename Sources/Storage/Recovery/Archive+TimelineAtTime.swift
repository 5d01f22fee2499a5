import History
import HistoryStore
import StorageFiles

extension Archive {
    /// The first and the last state of a timeline.
    private struct Span {
        let files: ArchivedTimeline
        let timeline: Timeline
        let start: HistoryPosition
        let end: HistoryPosition
        /// Whether it began after the time in question.
        let isLater: Bool
    }

    /// The one of several timelines that was the cluster's at `time`. Nil if a person must choose: if two have that time,
    /// if one is unreadable or disputed, or if the cluster may since have given up the writes up to that time.
    ///
    /// A restored timeline starts at the state that it was restored to, with that state's time. So it also has every time
    /// whose writes the restore has discarded.
    package func timeline(at time: Int64) -> Timeline? {
        guard directories.count > 1 else { return nil }
        let spans: [Span] = directories.compactMap { try? span(of: $0, at: time) }
        let begun: [Span] = spans.filter { !$0.isLater }.sorted { $0.end.time < $1.end.time }
        guard spans.count == directories.count, let chosen = begun.last else { return nil }
        // An empty start continues no other timeline, and may have been an accident.
        guard chosen.start.index > 0 || begun.count == 1 else { return nil }
        // A timeline that began after the chosen one may have replaced it, and have been idle since.
        let isOnlyOne: Bool = begun.dropLast().allSatisfy { $0.end.time < time && $0.start.time <= chosen.start.time }
        guard isOnlyOne, spans.allSatisfy({ !$0.isLater || hasKnownStart($0, among: spans) }) else { return nil }
        // Nothing tells when a restore was made. Until the first entry after it, the timeline that it cut short may have
        // been the cluster's.
        let hasDiscarded: Bool = begun.dropLast().contains { $0.end.time > chosen.start.time }
        guard !hasDiscarded || (try? hasOwnEntry(chosen, by: time)) == true else { return nil }
        guard source.records != nil else { return chosen.timeline }
        guard let latest, latest.index == nil else { return nil }
        let isKept: Bool = spans.contains { $0.timeline == latest.timeline && $0.isLater }
        return isKept || latest.timeline == chosen.timeline ? chosen.timeline : nil
    }

    private func hasOwnEntry(_ span: Span, by time: Int64) throws -> Bool {
        guard time < span.end.time else { return span.end.time > span.start.time }
        let files: ArchivedTimeline = span.files
        let history: RecordedHistory = try files.open(files.range(around: .time(time), in: .v3), withBases: false)
            .history
        return try history.position(at: history.index(at: .time(time), in: .v3)).time > span.start.time
    }

    /// Whether a timeline starts empty, or at a state of one that began earlier. One that was pruned does not show how
    /// far back its restore went.
    private func hasKnownStart(_ span: Span, among spans: [Span]) -> Bool {
        if span.start.index == 0 { return true }
        return spans.contains { other in
            other.start.index < span.start.index
                && (try? other.files.position(at: span.start.index))?.time == span.start.time
        }
    }

    private func span(of directory: String, at time: Int64) throws -> Span? {
        let files: ArchivedTimeline = try ArchivedTimeline(directory, source: source)
        let outline: any HistoryExtent = try files.outline()
        guard let timeline = outline.timeline, let start = outline.windows.first?.start,
            let end = outline.windows.last?.end, outline.unreadable.isEmpty,
            try !Disputes(source.list(files.directory)).contains(timeline) || latest != nil
        else { return nil }
        var isLater: Bool = start.time > time
        // The first state of a new cluster has no time.
        if start.time == 0, end.time > time {
            let part: HistoryDirectory = try files.open(files.range(around: .time(time), in: .v3), withBases: false)
            do throws(HistoryError) { _ = try part.history.index(at: .time(time), in: .v3) } catch {
                isLater = error.initialIndex != nil
            }
        }
        return Span(files: files, timeline: timeline, start: start, end: end, isLater: isLater)
    }
}
