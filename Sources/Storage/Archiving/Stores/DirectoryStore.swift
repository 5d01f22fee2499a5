import Glibc
import SQLite
import StateStore
import StorageFiles

/// An archive in a directory of this host, such as `--archive-dir`.
package struct DirectoryStore: ArchiveStore {
    package let path: String
    package let label: String = "dir"
    package let isLocal: Bool = true

    package init(_ path: String) { self.path = path }

    /// Creates the directory only if it is new, and never its parents. Otherwise its absence means that a volume is not
    /// mounted, and a new one would be on the wrong disk.
    package func prepare(isNew: Bool) throws(StorageError) {
        guard FileSystem.simulated == nil else { return }
        if isNew, FileOperations.isDirectory(FileOperations.directoryOf(DataDirectory(path: path).path)) {
            try FileOperations.makeDurableDirectory(path, withParents: false)
        }
        guard access(path, R_OK | W_OK | X_OK) != 0 else { return }
        let reason = FileOperations.errorText(errno)
        throw .failed(
            "cannot write to \(path): \(reason); mount its volume, or make it a directory that this user can write to")
    }

    package func list(_ directory: String, _ cancellation: CancellationToken) throws(StorageError) -> ArchiveListing {
        ArchiveListing(names: try FileOperations.list(directory))
    }

    package func fetch(
        _ entry: ArchiveListing.Entry, in directory: String, scratch: String, _ cancellation: CancellationToken
    ) -> String { directory + "/" + entry.file.name }

    /// Renames `source`, which must be on the archive's volume. A corrupt file is set aside.
    package func put(
        _ source: String, as name: String, in directory: String, replacing: Bool, _ cancellation: CancellationToken
    ) throws(StorageError) -> Bool {
        let target = directory + "/" + name
        Failpoint.hit("archive.before-sync")
        try FileOperations.synchronize(source)
        Failpoint.hit("archive.before-rename")
        if !FileOperations.isAbsent(target) {
            guard replacing else {
                // The process that has copied it may have ended before the name was durable.
                try FileOperations.synchronize(directory)
                return false
            }
            try HistoryFile(name: name)?.setAside(in: directory)
        }
        try FileOperations.rename(source, to: target)
        Failpoint.hit("archive.after-rename")
        return true
    }

    package func remove(
        _ files: [HistoryFile], in directory: String, scratch: () throws(StorageError) -> String,
        _ cancellation: CancellationToken
    ) throws(StorageError) {
        for file in files {
            guard !cancellation.isCancelled else { throw .failed("pruning was cancelled") }
            try FileOperations.remove(directory + "/" + file.name)
            Failpoint.hit("prune.removed")
        }
    }
}
