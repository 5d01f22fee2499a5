import StateStore
import StorageFiles

/// The storage that holds an archive: a directory, a remote of rclone, or a shell command.
///
/// A store only moves files. The rules that keep an archive restorable are above it, in `Delivery` and `ArchiveAudit`,
/// and are the same for all stores. All calls block. See "Stores" in docs/architecture/archive.md.
package protocol ArchiveLocation {
    /// The archive's directory, or what stands for it in messages.
    var path: String { get }
    /// Whether each timeline has a subdirectory, whose files are read in place. Otherwise there is one flat directory, in
    /// which each name begins with its timeline.
    var isLocal: Bool { get }
    /// Whether `RemoteRecord`s tell which timeline is the latest.
    var hasRecords: Bool { get }
}

package protocol ArchiveReader: ArchiveLocation {
    /// Lists `path` or a directory in it. An empty result proves nothing: a wrong path or password gives one too.
    func list(_ directory: String, _ cancellation: CancellationToken) throws(StorageError) -> ArchiveListing

    /// Makes a file readable, and returns its local path. That is `scratch`, unless the file is local already.
    ///
    /// - Throws: `corrupted` if the store itself finds the file truncated or altered.
    func fetch(
        _ entry: ArchiveListing.Entry, in directory: String, scratch: String, _ cancellation: CancellationToken
    ) throws(StorageError) -> String

    /// Downloads many files into a new local directory, if that is faster than one by one. Any of them may be missing
    /// afterwards, but one that has its listed size is complete.
    func prefetch(_ entries: [ArchiveListing.Entry], into target: String, _ cancellation: CancellationToken)

}

package protocol ArchiveDestination: ArchiveLocation, Sendable {
    /// The end of the name of the server's flag, and the label of the metrics.
    var label: String { get }

    /// Throws unless files can be put there, as far as that is known without trying.
    ///
    /// - Parameter isNew: Whether this member has put nothing there so far.
    func prepare(isNew: Bool) throws(StorageError)

    /// Stores a local file durably. It may take the local file away.
    ///
    /// - Parameter replacing: Whether a file of that name is known to be corrupt, and is to be replaced.
    /// - Returns: False if a file of that name was there, and has been left as it is.
    func put(
        _ source: String, as name: String, in directory: String, replacing: Bool, _ cancellation: CancellationToken
    ) throws(StorageError) -> Bool

}

package protocol ArchiveStore: ArchiveReader, ArchiveDestination {
    /// Removes the oldest files of a timeline, such that an interruption leaves no gap.
    ///
    /// - Parameters:
    ///   - files: Base snapshots and then segments, each ordered by `end`.
    ///   - scratch: Returns an unused local path.
    func remove(
        _ files: [HistoryFile], in directory: String, scratch: () throws(StorageError) -> String,
        _ cancellation: CancellationToken
    ) throws(StorageError)
}

extension ArchiveLocation {
    package var isLocal: Bool { false }
    package var hasRecords: Bool { false }
}

extension ArchiveReader {
    package func prefetch(_ entries: [ArchiveListing.Entry], into target: String, _ cancellation: CancellationToken) {}
}

extension ArchiveDestination {
    package func prepare(isNew: Bool) throws(StorageError) {}

    /// The directory that has the files of a timeline, and their `HistoryFile.prefix`.
    func locate(_ timeline: Timeline) -> (directory: String, prefix: Timeline?) {
        isLocal ? ("\(path)/\(timeline)", nil) : (path, timeline)
    }

    /// Whether a file is known to be missing without a listing. Only a directory can tell that at no cost.
    func lacks(_ file: HistoryFile, in directory: String) -> Bool {
        isLocal && FileOperations.isAbsent(directory + "/" + file.name)
    }

    /// Adds records, in order. Each is uploaded like any file, because a bucket with Object Lock wants a
    /// checksum, which `rclone touch` does not send through `crypt`.
    ///
    /// - Parameters:
    ///   - directory: Nil for `path`.
    ///   - scratch: A local path for an empty file.
    package func add(
        _ records: [RemoteRecord], in directory: String? = nil, scratch: String,
        _ cancellation: CancellationToken = CancellationToken()
    )
        throws(StorageError)
    {
        for record in records {
            try FileOperations.makeDurableDirectory(FileOperations.directoryOf(scratch), withParents: false)
            try FileOperations.replace(scratch, with: "")
            defer { try? FileOperations.remove(scratch) }
            _ = try put(scratch, as: record.name, in: directory ?? path, replacing: false, cancellation)
        }
    }

    /// The end of an error about a timeline that has another history.
    func adviceOnConflict(in directory: String) -> String {
        isLocal
            ? "move \(directory) out of the archive, or choose another --archive-dir"
            : "give the cluster another path in the bucket"
    }
}
