import Archiving
import History
import StateTransfer
import StorageFiles

/// The last states of archived timelines. Clients may have seen their revisions, so a restore must start above them.
package struct TimelineEnds {
    /// Their highest v3 revision or v2 index.
    package private(set) var highest: UInt64 = 0
    /// A notice for each timeline whose end is unknown.
    package private(set) var notices: [String] = []

    /// Reads the timelines of the archive. If that is one timeline's directory, it reads those beside it too.
    ///
    /// - Parameter excluded: An element of `Archive.directories`.
    package init(of archive: Archive, except excluded: String? = nil) {
        var directories = archive.directories.filter { $0 != excluded }
        let path = FileOperations.resolved(archive.path)
        if !archive.source.isRemote, Archive.timeline(of: path) != nil {
            directories += Archive(FileOperations.directoryOf(path))?.directories.filter { $0 != path } ?? []
        }
        for directory in directories {
            do throws(StorageError) {
                let outline = try ArchivedTimeline(directory, source: archive.source).outline(withTimes: false)
                guard let end = outline.windows.last?.end else {
                    throw outline.unreadable.last?.error ?? .rejected("it has no files")
                }
                highest = max(highest, end.counters.highest)
            } catch {
                notices.append(
                    "\(directory) is unreadable; it may be newer, and have revisions beyond the bump: \(error)")
            }
        }
    }
}

extension HistoryPosition {
    package var counters: Counters { Counters(revision: UInt64(clamping: revision), keysIndex: keysIndex) }
}
