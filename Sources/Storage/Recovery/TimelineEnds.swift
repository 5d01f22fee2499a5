import History
import HistoryStore
import StorageFiles

/// The last states of archived timelines. Clients may have seen their revisions, so a restore must start above them.
package struct TimelineEnds {
    /// The bump that etcd's documentation recommends for Kubernetes.
    package static let bumpStep: UInt64 = 1_000_000_000

    private(set) var positions: [HistoryPosition] = []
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
                positions.append(end)
            } catch {
                notices.append(
                    "\(directory) is unreadable; it may be newer, and have revisions beyond the bump: \(error)")
            }
        }
    }

    /// The allowance for the unreadable timelines, each of which may have begun with a bump of its own.
    var allowance: UInt64 { UInt64(notices.count) * Self.bumpStep }

    /// A value that is well past every v3 revision and v2 index of these timelines.
    package var safeRevision: UInt64 {
        let highest = KeySpace.allCases.flatMap { space in positions.map { $0.revision(of: space) } }.max() ?? 0
        return UInt64(clamping: highest) + allowance + Self.bumpStep
    }
}
