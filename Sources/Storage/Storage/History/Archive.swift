/// The timelines under a path: an archive with a subdirectory for each, or one directory of segments and base snapshots.
package struct Archive: Sendable {
    package let path: String
    /// The directories that have segments or base snapshots; never empty.
    package let directories: [String]

    /// Returns nil if the path is neither of the two. Opens no file.
    package init?(_ path: String) {
        let path = DataDirectory(path: path).path
        let timelines = FileOperations.names(in: path).filter { Timeline($0) != nil }.map { path + "/" + $0 }
        directories = ([path] + timelines).filter { !HistoryFile.all(in: $0).isEmpty }
        guard !directories.isEmpty else { return nil }
        self.path = path
    }

    /// The timeline after which a directory is named, if any.
    package static func timeline(of directory: String) -> Timeline? {
        directory.split(separator: "/").last.flatMap { Timeline(String($0)) }
    }
}
