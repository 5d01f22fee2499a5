import Glibc
import History
import Storage

extension Archive {
    /// Like `init`, but explains why a path is no archive.
    package static func require(_ path: String) throws(RecoveryError) -> Archive {
        guard access(path, R_OK) == 0 else { throw .inaccessible("\(path): \(FileOperations.errorText(errno))") }
        if let archive = Archive(path) { return archive }
        throw .rejected(
            "\(path) is not an archive: neither it nor a timeline directory in it has a readable log-*.db or base-*.db; give the "
                + "server's --archive-dir, or a copy of it that is decrypted and has the original file names")
    }

    /// Opens one timeline.
    ///
    /// - Parameter timeline: Its ID. It may be nil only if the archive has a single one.
    package func open(timeline: String? = nil) throws(RecoveryError) -> HistoryDirectory {
        let named = directories.first { Archive.timeline(of: $0)?.description == timeline && timeline != nil }
        if let directory = named ?? (directories.count == 1 ? directories.first : nil) {
            let opened = try mappingStorageErrors { () throws(StorageError) in try HistoryDirectory(archived: directory) }
            if timeline == nil || opened.timeline?.description == timeline { return opened }
        }
        let lines = directories.map { directory in
            do {
                let opened = try HistoryDirectory(archived: directory)
                return "  \(opened.timeline?.description ?? directory): \(opened.restorableText)"
            } catch { return "  \(Archive.timeline(of: directory)?.description ?? directory): \(error)" }
        }
        let problem = timeline.map { "has no timeline \($0)" } ?? "has \(directories.count) timelines"
        throw .rejected("\(path) \(problem):\n\(lines.joined(separator: "\n"))\nChoose one of these with --timeline")
    }
}

extension HistoryDirectory {
    /// The states that can be restored, for an operator.
    package var restorableText: String {
        let ranges = restorable.map { $0.start == $0.end ? $0.end.label : "\($0.start.label) to \($0.end.label)" }
        return ranges.isEmpty ? "nothing, because no base snapshot is readable" : ranges.joined(separator: ", and ")
    }
}

extension HistoryDirectory.Gap {
    /// Names the missing entries, and the times between which they were written.
    package var text: String {
        let first = start.index + 1
        let entries = first == end.index ? "entry \(first) is" : "entries \(first) to \(end.index) are"
        return "\(entries) missing, between \(start.timeLabel) and \(end.timeLabel)"
    }
}

extension HistoryPosition {
    /// The index and the time, for an operator.
    package var label: String { time == 0 ? "index \(index)" : "index \(index) (\(timeLabel))" }

    var timeLabel: String { time == 0 ? "the creation of the cluster" : TimestampFormat.format(time) }
}
