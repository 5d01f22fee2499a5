/// The timelines under a path: an archive with a subdirectory for each, files whose names begin with their timeline, as
/// `--archive-command` names them, or one directory of segments and base snapshots.
package struct Archive: Sendable {
    package let path: String
    /// The directories that have segments or base snapshots, and the pattern `PATH/TIMELINE.*` for each timeline whose files are
    /// in `path` itself; never empty.
    package let directories: [String]

    /// Returns nil if the path is none of these. Opens no file.
    package init?(_ path: String) {
        let path = DataDirectory(path: path).path
        let names = FileOperations.names(in: path)
        let timelines = names.filter { Timeline($0) != nil }.map { path + "/" + $0 }
        let patterns = Set(names.compactMap { HistoryFile(name: $0)?.prefix }).map { "\(path)/\($0).*" }.sorted()
        directories = ([path] + timelines).filter { !HistoryFile.all(in: $0).isEmpty } + patterns
        guard !directories.isEmpty else { return nil }
        self.path = path
    }

    /// The timeline after which an element of `directories` is named, if any.
    package static func timeline(of directory: String) -> Timeline? {
        directory.split(separator: "/").last.flatMap { Timeline(String($0.hasSuffix(".*") ? $0.dropLast(2) : $0)) }
    }

    /// The directory that has the files of an element of `directories`, and their `HistoryFile.prefix`.
    package static func locate(_ directory: String) -> (directory: String, prefix: Timeline?) {
        guard directory.hasSuffix(".*"), let timeline = timeline(of: directory) else { return (directory, nil) }
        return (FileOperations.directoryOf(directory), timeline)
    }
}
