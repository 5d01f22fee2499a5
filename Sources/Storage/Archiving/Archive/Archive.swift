import StateStore
import StorageFiles

/// The timelines under a path: an archive with a subdirectory for each, files whose names begin with their timeline, as
/// `--archive-command` names them, or one directory of segments and base snapshots.
package struct Archive: Sendable {
    package let path: String
    /// The directories of the timelines, and the pattern `PATH/TIMELINE.*` for each timeline whose files are
    /// in `path` itself; never empty. A timeline counts even if nothing of it is readable, because it may be the
    /// newest.
    package let directories: [String]
    package let source: ArchiveSource

    /// Returns nil if the path is none of these. Opens no file.
    package init?(_ path: String, source: ArchiveSource = ArchiveSource()) {
        let path = DataDirectory(path: path).path
        guard let listing = try? source.list(path) else { return nil }
        let names = listing.otherNames
        let timelines = names.filter { Timeline($0) != nil }.sorted().map { path + "/" + $0 }
        let prefixes = Set(listing.prefixes + names.compactMap { HistoryFile(extendedName: $0) }.map(\.prefix))
        let packed = names.compactMap(Self.timeline(packedIn:)).filter { !names.contains($0.description) }
        let patterns = Set(prefixes.compactMap { $0 } + packed).map { "\(path)/\($0).*" }.sorted()
        directories = (prefixes.contains(nil) ? [path] : []) + timelines + patterns
        guard !directories.isEmpty else { return nil }
        self.path = path
        self.source = source
    }

    /// Recognizes a name such as `TIMELINE.tar.gz`. A date parses as a timeline too, but is shorter than a cluster ID.
    static func timeline(packedIn name: String) -> Timeline? {
        Timeline(String(name.prefix { $0 != "." })).flatMap { $0.cluster.value > UInt32.max ? $0 : nil }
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
