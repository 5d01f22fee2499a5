import Glibc

/// The transfer of one file to one destination. It runs on a thread of its own, and can be repeated.
struct Delivery: Sendable {
    enum Outcome: Sendable {
        case delivered
        /// The directory lacks what it received earlier, as when a volume was unmounted or mounted again. Nothing was copied.
        case filesMissing(directory: String)
    }

    let item: HistoryItem
    let timeline: Timeline
    /// `--archive-dir`.
    let archive: String?

    /// The path below the root of an archive.
    private var name: String { "\(timeline)/\(item.file.name)" }

    /// Throws unless the archive directory is writable.
    ///
    /// - Parameter isNew: Whether it may be created. Once it has received files, its absence means that a volume is not mounted,
    ///   and a new one would be on the wrong disk.
    static func prepare(_ archive: String, isNew: Bool) throws(StorageError) {
        guard FileSystem.simulated == nil else { return }
        if isNew { try FileOperations.makeDurableDirectory(archive) }
        guard access(archive, R_OK | W_OK | X_OK) != 0 else { return }
        let reason = FileOperations.errorText(errno)
        throw .failed(
            "cannot write to \(archive): \(reason); mount its volume, or make it a directory that this user can write to")
    }

    /// Copies the file into the archive directory.
    ///
    /// - Parameter expected: An index that the timeline's directory must have received already.
    /// - Throws: `corrupted` only if the local file is damaged.
    func copy(into archive: String, expecting expected: UInt64?, _ cancellation: CancellationToken) throws(StorageError)
        -> Outcome
    {
        let (directory, target) = ("\(archive)/\(timeline)", "\(archive)/\(name)")
        // Base snapshots of any member count, because pruning may remove all segments up to one.
        let files = HistoryFile.all(named: try FileOperations.list(directory)).filter {
            $0.isBase || $0.member == item.file.member
        }
        if let expected, !files.contains(where: { $0.end >= expected }) { return .filesMissing(directory: directory) }
        try FileOperations.makeDurableDirectory(directory)
        // A base snapshot that was made in the archive only needs its final name.
        let isInArchive = FileOperations.directoryOf(item.path) == archive
        // One name for each kind of file, so that crashes cannot leave many.
        let partial = isInArchive ? item.path : "\(directory)/\(item.file.isBase ? "base" : "log")-\(item.file.member).partial"
        if isInArchive, !FileOperations.exists(partial), FileOperations.exists(target) { return .delivered }
        if let header = try verifySource(cancellation) {
            try requireAgreement(of: header, with: files, in: directory, cancellation)
        }
        if FileOperations.exists(target), try hasEquivalent(in: directory, cancellation) {
            // The process that copied it may have ended before the name was durable.
            try FileOperations.synchronize(directory)
            if isInArchive { try FileOperations.remove(partial) }
            return .delivered
        }
        if !isInArchive {
            do throws(StorageError) {
                try FileOperations.remove(partial)
                try FileOperations.copy(item.path, to: partial, cancellation)
                Failpoint.hit("archive.before-sync")
                try FileOperations.synchronize(partial)
            } catch {
                try? FileOperations.remove(partial)
                throw error
            }
        }
        Failpoint.hit("archive.before-rename")
        try FileOperations.rename(partial, to: target)
        Failpoint.hit("archive.after-rename")
        return .delivered
    }

    /// Runs the archive command, on the copy in the archive directory if there is one.
    func run(_ command: ArchiverHost.Command, _ cancellation: CancellationToken) throws(StorageError) -> Outcome {
        // Without a directory in it, so that PostgreSQL's `cp %p DIR/%f` works.
        let flatName = HistoryFile(item.file.kind, member: item.file.member, prefix: timeline).name
        if let archive, FileOperations.exists("\(archive)/\(name)") {
            try command("\(archive)/\(name)", flatName, cancellation)
        } else {
            _ = try verifySource(cancellation)
            try command(item.path, flatName, cancellation)
        }
        Failpoint.hit("archive.after-command")
        return .delivered
    }

    /// Reads every page of a segment, and returns its header. A base snapshot was verified when it was made.
    private func verifySource(_ cancellation: CancellationToken) throws(StorageError) -> SegmentHeader? {
        guard !FileOperations.isAbsent(item.path) else { throw .removed(file: item.path) }
        return item.file.isBase ? nil : try verifySegment(in: FileOperations.directoryOf(item.path), cancellation)
    }

    private func verifySegment(in directory: String, _ cancellation: CancellationToken) throws(StorageError) -> SegmentHeader? {
        let segment = try Segment.open(item.file, in: directory)
        segment?.interrupt { cancellation.isCancelled }
        try segment?.verify()
        return segment?.header
    }

    /// Whether the archive's file of the same name is intact. A damaged one is renamed, so that this one can take its place.
    ///
    /// The bytes may differ, because a member that applies entries again after a restart also records them again.
    private func hasEquivalent(in directory: String, _ cancellation: CancellationToken) throws(StorageError) -> Bool {
        let path = directory + "/" + item.file.name
        do throws(StorageError) {
            // `requireAgreement` has compared the contents of a segment.
            guard item.file.isBase else { return try verifySegment(in: directory, cancellation) != nil }
            _ = try BackupFile.verify(path, cancellation)
        } catch {
            guard error.isCorruption else { throw error }
            try item.file.setAside(in: directory)
            return false
        }
        guard try BackupFile.readMetadata(path).1 == BackupFile.readMetadata(item.path).1 else { throw conflict(with: path) }
        return true
    }

    /// Rejects a segment that contradicts one which this member archived earlier. That happens when an old copy of the data
    /// directories was put back: the timeline is the same, but the history continues differently.
    private func requireAgreement(
        of header: SegmentHeader, with files: [HistoryFile], in directory: String, _ cancellation: CancellationToken
    )
        throws(StorageError)
    {
        let own = SegmentCatalog.Item(directory: FileOperations.directoryOf(item.path), header: header)
        for file in files where !cancellation.isCancelled {
            guard case .segment(let first, let last) = file.kind, first <= item.end, last > item.start else { continue }
            let other: Segment?
            do {
                other = try Segment.open(file, in: directory)
                try other?.verify()
            } catch {
                // A file that cannot be read just now may still contradict this one.
                guard error.isCorruption else { throw error }
                continue
            }
            guard let other else { continue }
            let archived = SegmentCatalog.Item(directory: directory, header: other.header)
            do { _ = try RecordedHistory([own, archived]) } catch {
                throw error.isCorruption ? conflict(with: archived.path) : error
            }
        }
    }

    private func conflict(with path: String) -> StorageError {
        .rejected(
            "\(path) has a different history for the same indexes, as after an old copy of the data directory was put back; "
                + "move \(FileOperations.directoryOf(path)) out of the archive, or choose another --archive-dir")
    }
}
