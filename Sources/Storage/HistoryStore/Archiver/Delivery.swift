import Glibc
import Raft
import SQLite
import StateStore
import StateTransfer
import StorageFiles

/// The compression and transfer of one file to one destination. It runs on a thread of its own, and can be repeated.
struct Delivery: Sendable {
    enum Outcome: Sendable {
        /// The destination has the file or, if there are any, its substitutes.
        case archived(substitutes: [HistoryFile], tail: Tail? = nil)
        /// The directory lacks what it received earlier, as when a volume was unmounted or mounted again. Nothing was
        /// copied.
        case filesMissing(directory: String)
        /// The directory begins after the entries that are being forgotten. Nothing was copied.
        case beginsAfterForgetting
        /// The directory begins later, and another member may be about to make the file redundant. Nothing was copied.
        case postponed
    }

    /// The newest part of a timeline in the archive. Each delivery passes it to the next, so that only the first one, and
    /// the one after a failure, list the archive.
    struct Tail: Sendable {
        let timeline: Timeline
        /// The known files that reach the last archived entry, or go beyond it.
        let files: [HistoryFile]
        /// The members whose newest file is not there.
        let separate: [MemberID]
    }

    let item: HistoryItem
    let timeline: Timeline
    /// `--archive-dir`.
    let archive: String?
    /// See `ArchivePeers.substitutes`.
    let substitutes: [HistoryFile]
    /// The last entry that this member has had. A segment of its own beyond that is from another history.
    var lastIndex = UInt64.max
    /// The index up to which this member would fill the directory without a gap, if that begins after `item`. It is 0
    /// once the directory has had earlier files, because those were removed on purpose.
    var reach = UInt64.max
    /// `Forgetting.upTo`, if the file is about to be erased.
    var forgottenUpTo: UInt64?
    var mayPostpone = false

    private var archived: HistoryFile { item.file.compressed }

    /// Whether the file of this timeline is a segment of this member, with entries that the member has never had.
    func isBehind(_ file: HistoryFile) -> Bool {
        !file.isBase && file.member == item.file.member && file.end > lastIndex
    }

    /// Whether the file of this timeline is a closed segment with some of this file's entries. Of a base snapshot,
    /// only the last entry counts.
    private func overlaps(_ file: HistoryFile) -> Bool {
        !file.isBase && !file.isOpen && file.start < item.end
            && (item.file.isBase ? file.end >= item.end : file.end > item.start)
    }

    /// Throws unless the archive directory is writable.
    ///
    /// - Parameter isNew: Whether it may be created. Once it has received files, its absence means that a volume is not
    ///   mounted, and a new one would be on the wrong disk.
    static func prepare(_ archive: String, isNew: Bool) throws(StorageError) {
        guard FileSystem.simulated == nil else { return }
        if isNew { try FileOperations.makeDurableDirectory(archive) }
        guard access(archive, R_OK | W_OK | X_OK) != 0 else { return }
        let reason = FileOperations.errorText(errno)
        throw .failed(
            "cannot write to \(archive): \(reason); mount its volume, or make it a directory that this user can write to"
        )
    }

    /// Compresses the file into the archive directory, unless its substitutes are there.
    ///
    /// - Parameters:
    ///   - expected: An index that the timeline's directory must have received already.
    ///   - peerFiles: The newest file of each other member.
    /// - Throws: `corrupted` only if the local file is corrupt.
    func copy(
        into archive: String, expecting expected: UInt64?, tail: Tail?, peerFiles: [HistoryFile],
        _ cancellation: CancellationToken
    ) throws(StorageError) -> Outcome {
        let directory = "\(archive)/\(timeline)"
        func exists(_ file: HistoryFile) -> Bool { FileOperations.exists(directory + "/" + file.name) }
        func hasExpected(_ files: [HistoryFile]) -> Bool {
            guard let expected else { return true }
            // A later base snapshot counts, because pruning may remove all segments up to one.
            return files.contains { $0.end >= expected && ($0.isBase || $0.start < expected) && exists($0) }
        }
        var files = tail?.files ?? []
        if tail?.timeline != timeline || !hasExpected(files)
            || !files.contains(where: { $0.start <= item.start && exists($0) })
        {
            files = HistoryFile.all(named: try FileOperations.list(directory))
            guard hasExpected(files) else { return .filesMissing(directory: directory) }
            // Pruning may have left no overlapping file to compare with.
            if !item.file.isBase, let ahead = files.last(where: isBehind(_:)) {
                throw conflict(with: directory + "/" + ahead.name)
            }
            if let outcome = try outcome(before: files, in: directory) { return outcome }
        }
        let found = substitutes.allSatisfy(exists) ? substitutes : []
        if found.isEmpty {
            try write(into: directory, beside: files, cancellation)
            // A base snapshot that had no space in the data directory.
            if FileOperations.directoryOf(item.path) == archive { try FileOperations.remove(item.path) }
        }
        let added = found.isEmpty ? [archived] : found
        files = (files.filter { !added.contains($0) } + added).filter { $0.end >= item.end }
        let separate = peerFiles.filter { !exists($0) }.map(\.member)
        return .archived(substitutes: found, tail: Tail(timeline: timeline, files: files, separate: separate))
    }

    /// Keeps a member that was away from bringing back what was pruned or forgotten, and from adding a part that a gap
    /// separates from the rest. Returns nil if the file is to be copied.
    private func outcome(before files: [HistoryFile], in directory: String) throws(StorageError) -> Outcome? {
        let files = files.filter { !$0.isOpen }.sorted { $0.start < $1.start }
        guard let beginning = files.first?.start, item.start < beginning else { return nil }
        // This member's own base snapshot may just have overtaken its first segment.
        guard reach == 0 || files.contains(where: { $0.member != item.file.member }) else { return nil }
        if let forgottenUpTo, forgottenUpTo <= beginning {
            return .beginsAfterForgetting
        }
        guard reach < beginning, let base = files.first(where: \.isBase) else { return nil }
        guard base.end <= lastIndex else {
            if mayPostpone { return .postponed }
            throw .rejected(
                "\(directory) begins at index \(base.end), which this member has not reached; unless it is catching up, "
                    + "move that directory out of the archive, or choose another --archive-dir")
        }
        let end = files.reduce(beginning) { $1.start <= $0 ? max($0, $1.end) : $0 }
        return item.end <= end ? .archived(substitutes: [base]) : mayPostpone ? .postponed : nil
    }

    private func write(into directory: String, beside files: [HistoryFile], _ cancellation: CancellationToken)
        throws(StorageError)
    {
        try FileOperations.makeDurableDirectory(directory)
        let target = directory + "/" + archived.name
        let partial = partialPath(in: directory)
        defer { try? FileOperations.remove(partial) }
        let segment = try openSource(cancellation)
        for file in files where overlaps(file) {
            if segment != nil, file != archived { _ = try compare(segment, with: file, in: directory, cancellation) }
        }
        if FileOperations.exists(target) {
            // The bytes may differ, because a member that applies entries again after a restart also records them
            // again. The process that copied the file may have ended before the name was durable.
            if try compare(segment, with: archived, in: directory, cancellation) {
                return try FileOperations.synchronize(directory)
            }
            try archived.setAside(in: directory)
        }
        try FileOperations.remove(partial)
        // A base snapshot that is compressed already was made on the archive's volume.
        let compressed = item.file.isCompressed ? item.path : partial
        if !item.file.isCompressed { try Zstd.compress(item.path, to: partial, cancellation) }
        Failpoint.hit("archive.before-sync")
        try FileOperations.synchronize(compressed)
        Failpoint.hit("archive.before-rename")
        try FileOperations.rename(compressed, to: target)
        Failpoint.hit("archive.after-rename")
    }

    /// A segment of a remote archive that has another history for the entries of this file, if there is any.
    ///
    /// - Parameters:
    ///   - files: The archive's files of the timeline, ordered by `start`.
    ///   - staging: The directory for a download.
    func contradiction(
        among files: [HistoryFile], in rclone: Rclone, staging: String, _ cancellation: CancellationToken
    ) throws(StorageError) -> HistoryFile? {
        let overlapping = files.filter(overlaps(_:))
        guard !overlapping.isEmpty else { return nil }
        let segment = try openSource(cancellation)
        try FileOperations.makeDurableDirectory(staging, withParents: false)
        // Two logs that have an entry in common agree up to it, so the last file of each member speaks for the others.
        // An interrupted upload may have truncated it, and rclone's encryption cannot even download such a file.
        // Then the one before it takes its place.
        for ofMember in Dictionary(grouping: overlapping, by: \.member).values {
            for file in ofMember.suffix(2).reversed() {
                let copy = staging + "/" + file.name
                defer { for path in [copy, partialPath(in: staging)] { try? FileOperations.remove(path) } }
                guard (try? rclone.download(file.name, bytes: item.bytes, to: copy)) != nil,
                    let isSame = try isSameHistory(segment, as: file, in: staging, cancellation)
                else { continue }
                guard isSame else { return file }
                break
            }
        }
        return nil
    }

    /// One name for each kind of file, so that crashes cannot leave many.
    private func partialPath(in directory: String) -> String {
        "\(directory)/\(item.file.isBase ? "base" : "log")-\(item.file.member).partial"
    }

    /// Runs the archive command, on the copy in the archive directory if there is one.
    ///
    /// - Parameter staging: The directory for a compressed copy otherwise.
    func run(_ command: ArchiverHost.Command, staging: String, _ cancellation: CancellationToken) throws(StorageError)
        -> Outcome
    {
        // Without a directory in it, so that PostgreSQL's `cp %p DIR/%f` works.
        let flatName = HistoryFile(item.file.kind, member: item.file.member, prefix: timeline, isCompressed: true).name
        if let copy = archive.map({ "\($0)/\(timeline)/\(archived.name)" }), FileOperations.exists(copy) {
            try command(copy, flatName, cancellation)
        } else if item.file.isCompressed {
            _ = try openSource(cancellation)
            try command(item.path, flatName, cancellation)
        } else {
            _ = try openSource(cancellation)
            let copy = staging + "/" + archived.name
            let partial = partialPath(in: staging)
            defer { for path in [copy, partial] { try? FileOperations.remove(path) } }
            try FileOperations.makeDurableDirectory(staging, withParents: false)
            try Zstd.compress(item.path, to: partial, cancellation)
            // The command of a killed server may still be running, and must not find half a file.
            try FileOperations.rename(partial, to: copy)
            try command(copy, flatName, cancellation)
        }
        Failpoint.hit("archive.after-command")
        return .archived(substitutes: [])
    }

    /// Reads every page of a segment. Returns nil for a base snapshot, which was verified when it was made.
    private func openSource(_ cancellation: CancellationToken) throws(StorageError) -> Segment? {
        guard !FileOperations.isAbsent(item.path) else { throw .removed(file: item.path) }
        return item.file.isBase ? nil : try openVerified(item.file, at: item.path, cancellation)
    }

    private func openVerified(_ file: HistoryFile, at path: String, _ cancellation: CancellationToken)
        throws(StorageError)
        -> Segment?
    {
        try FileOperations.requireFile(path, followLinks: true)
        let segment = try Segment(try Connection(path, as: .immutable), file)
        segment?.interrupt { cancellation.isCancelled }
        try segment?.verify()
        return segment
    }

    /// Throws if an archived file contradicts this one. That happens when an old copy of the data directories was put
    /// back: the timeline is the same, but the history continues differently.
    ///
    /// - Parameter segment: The result of `openSource`.
    /// - Returns: Whether the archived file is intact.
    private func compare(
        _ segment: Segment?, with file: HistoryFile, in directory: String, _ cancellation: CancellationToken
    )
        throws(StorageError) -> Bool
    {
        guard let isSame = try isSameHistory(segment, as: file, in: directory, cancellation) else { return false }
        guard isSame else { throw conflict(with: directory + "/" + file.name) }
        return true
    }

    /// Returns nil if the archived file is not intact.
    private func isSameHistory(
        _ segment: Segment?, as file: HistoryFile, in directory: String, _ cancellation: CancellationToken
    )
        throws(StorageError) -> Bool?
    {
        let path = directory + "/" + file.name
        do throws(StorageError) {
            // Beside the file, so that a hostile one in an archive directory cannot fill the member's volume.
            let plain = file.isCompressed ? partialPath(in: directory) : path
            if file.isCompressed {
                try FileOperations.remove(plain)
                try Zstd.decompress(path, to: plain, cancellation)
            }
            if !file.isBase {
                guard let other = try openVerified(file, at: plain, cancellation) else { return nil }
                guard let segment else { return try other.position(at: item.end).position.time == item.range.end.time }
                return try agrees(segment, with: other)
            }
            _ = try BackupFile.verify(plain, cancellation)
            let state = try BackupFile.readMetadata(plain).1
            if item.file.isCompressed { return StateMark(state).position == item.range.end }
            return try state == BackupFile.readMetadata(item.path).1
        } catch {
            if case .corrupted(item.path, _, _) = error { throw error }
            // A file that cannot be read just now may still contradict this one. That of another member may never be
            // readable.
            guard error.isCorruption || file.member != item.file.member || FileOperations.isAbsent(path) else {
                throw error
            }
            return nil
        }
    }

    /// Another member's file need only have the same entry. If that member had a wrong state, the archive needs this
    /// copy most.
    private func agrees(_ segment: Segment, with other: Segment) throws(StorageError) -> Bool {
        guard other.header.file.member == item.file.member else { return try segment.hasSameHistory(as: other) }
        let end = segment.header.end
        let otherEnd = other.header.end
        if end.index == otherEnd.index { return end == otherEnd }
        let index = min(end.index, otherEnd.index)
        return try segment.position(at: index) == other.position(at: index)
    }

    private func conflict(with path: String) -> StorageError {
        .rejected(
            "\(path) has a different history for the same indexes, as after an old copy of the data directory was put back; "
                + "move \(FileOperations.directoryOf(path)) out of the archive, or choose another --archive-dir")
    }
}
