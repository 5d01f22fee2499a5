import StateStore
import StorageFiles

/// An archive behind `--archive-command`. A server can only put files there, so it can check nothing.
struct ArchiveCommandStore: ArchiveDestination {
    let path = "--archive-command"
    let label: String = "command"
    let command: ArchiverHost.Command

    func put(
        _ source: String, as name: String, in directory: String, replacing: Bool, _ cancellation: CancellationToken
    ) throws(StorageError) -> Bool {
        try command(source, name, cancellation)
        Failpoint.hit("archive.after-command")
        return true
    }
}

/// The same archive as `--list-command` and `--restore-command` show it, which can only be read.
package struct RestoreCommandStore: ArchiveReader {
    package let path = "(remote)"
    private let listing: ArchiveListing
    private let command: (_ name: String, _ path: String) throws(StorageError) -> Void

    /// - Parameter names: The stored names. `fetch` gets them without a suffix that the archive command has added.
    package init(names: [String], fetch: @escaping (_ name: String, _ path: String) throws(StorageError) -> Void) {
        let original = names.map { name in
            guard !name.hasSuffix(".zst"), let file = HistoryFile(extendedName: name) else { return name }
            return name.hasPrefix(file.compressed.name) ? file.compressed.name : file.name
        }
        listing = ArchiveListing(names: Set(original))
        command = fetch
    }

    package func list(_ directory: String, _ cancellation: CancellationToken) -> ArchiveListing { listing }

    package func fetch(
        _ entry: ArchiveListing.Entry, in directory: String, scratch: String, _ cancellation: CancellationToken
    ) throws(StorageError) -> String {
        do throws(StorageError) {
            try command(entry.file.name, scratch)
            guard FileOperations.size(scratch) ?? 0 > 0 else { throw .failed("the command wrote nothing to %p") }
        } catch { throw .failed("cannot fetch \(entry.file.name): \(error); check --restore-command") }
        return scratch
    }
}
