import History
import StorageFiles

/// The states that a history has and lacks.
package protocol HistoryExtent {
    var path: String { get }
    /// Nil if nothing tells it.
    var timeline: Timeline? { get }
    var windows: [RetainedWindow] { get }
    /// The states that replay can build: in each window, those from its first base snapshot on.
    var restorable: [RetainedWindow] { get }
    var unreadable: [HistoryDirectory.UnreadableFile] { get }
}

extension HistoryExtent {
    package var gaps: [HistoryDirectory.Gap] {
        zip(windows, windows.dropFirst()).map { HistoryDirectory.Gap(start: $0.end, end: $1.start) }
    }

    /// The unreadable files whose names show that the history continues after the last window.
    package var unreadableAfterEnd: [HistoryDirectory.UnreadableFile] {
        unreadable.filter { $0.end > windows.last?.end.index ?? 0 }
    }
}
