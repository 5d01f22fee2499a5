import HistoryStore
import Raft
import StateStore
import StateTransfer
import StorageFiles

/// The checks, the compression and the transfer of one file to one store. It runs on a thread of its own, and can be
/// repeated.
struct Delivery: Sendable {
    enum Outcome: Sendable {
        /// The store has the file or, if there are any, its substitutes.
        ///
        /// - Parameter separate: The members whose newest file is not there.
        case archived(substitutes: [HistoryFile], separate: [MemberID] = [])
        /// The archive has another history for the same indexes.
        case contradicted(StorageError)
        /// A file of the view is gone, as when a volume was unmounted or mounted again.
        case viewOutdated
        /// The archive begins after the entries that are being forgotten.
        case beginsAfterForgetting
        /// The archive begins later, and another member may be about to make the file redundant.
        case postponed
    }

    private enum Comparison {
        case same, different
        /// The archived file is corrupt, or gone.
        case unusable
    }

    let item: HistoryItem
    let site: ArchiveSite
    /// Nil for a store that cannot be listed.
    var view: ArchiveView?
    /// Whether this member has put nothing into the store so far.
    var isFirst = false
    /// The records that must precede the file.
    var records: [RemoteRecord] = []
    /// The file's copy in `--archive-dir`, which another store gets if it exists.
    var copyPath: String?
    /// See `ArchivePeers.substitutes`.
    var substitutes: [HistoryFile] = []
    /// The newest file of each other member that shares the directory.
    var peerFiles: [HistoryFile] = []
    /// The last entry that this member has had. A segment of its own beyond that is from another history.
    var lastIndex = UInt64.max
    /// The index up to which this member would fill the archive without a gap, if that begins after `item`. It is 0
    /// once the archive has had earlier files, because those were removed on purpose.
    var reach = UInt64.max
    /// `Forgetting.upTo`, if the file is about to be erased.
    var forgottenUpTo: UInt64?
    var mayPostpone = false

    var archived: HistoryFile { site.archived(item.file) }
    private var store: any ArchiveDestination { site.store }
    /// A segment and a base snapshot may be on their way at once.
    private var scratchPath: String { site.scratchPath(item.file.isBase ? "base" : "log") }

    /// - Throws: `corrupted` only if the local file is corrupt.
    func run(_ cancellation: CancellationToken) throws(StorageError) -> Outcome {
        try store.prepare(isNew: isFirst)
        if let view {
            if let anchor = view.anchor, store.lacks(anchor, in: site.directory) { return .viewOutdated }
            if let error = view.conflict(withLogEndingAt: lastIndex, at: site) { return .contradicted(error) }
            if let beginning = view.beginning, let outcome = try outcome(before: beginning) {
                // A file that is left out must still agree, because the next one may overlap nothing.
                guard case .archived = outcome, let file = try contradiction(cancellation) else { return outcome }
                return conflict(with: file)
            }
        }
        // Only the members that share a directory have receipts.
        func exists(_ file: HistoryFile) -> Bool { FileOperations.exists(site.path(of: file)) }
        let found = substitutes.allSatisfy(exists) ? substitutes : []
        if found.isEmpty {
            if let file = try contradiction(cancellation) { return conflict(with: file) }
            guard try deliver(cancellation) else { return conflict(with: archived) }
        }
        // A base snapshot that had no space in the data directory.
        if FileOperations.directoryOf(item.path) == store.path { try FileOperations.remove(item.path) }
        return .archived(substitutes: found, separate: peerFiles.filter { !exists($0) }.map(\.member))
    }

    /// Keeps a member that was away from bringing back what was pruned or forgotten, and from adding a part that a gap
    /// separates from the rest. Returns nil if the file is to be delivered.
    private func outcome(before beginning: ArchiveView.Beginning) throws(StorageError) -> Outcome? {
        // This member's own base snapshot may just have overtaken its first segment.
        guard item.start < beginning.index, reach == 0 || beginning.hasOtherMembers else { return nil }
        if let forgottenUpTo, forgottenUpTo <= beginning.index { return .beginsAfterForgetting }
        guard reach < beginning.index, let base = beginning.firstBase else { return nil }
        guard base.end <= lastIndex else {
            if mayPostpone { return .postponed }
            throw .rejected(
                "\(site.directory) begins at index \(base.end), which this member has not reached; unless it is catching "
                    + "up, " + store.adviceOnConflict(in: site.directory))
        }
        return item.end <= beginning.end ? .archived(substitutes: [base]) : mayPostpone ? .postponed : nil
    }

    private func conflict(with file: HistoryFile) -> Outcome {
        .contradicted(
            .rejected(
                "\(site.path(of: file)) has a different history for the same indexes, as after an old copy of the data "
                    + "directory was put back; " + store.adviceOnConflict(in: site.directory)))
    }

    /// A listed segment with another name that has another history for the entries of this file, if there is any.
    ///
    /// Two logs that have an entry in common agree up to it, so the last file of each member speaks for the others. If
    /// an interrupted upload has truncated that file, the one before it takes its place.
    private func contradiction(_ cancellation: CancellationToken) throws(StorageError) -> HistoryFile? {
        let overlapping = view?.entries.filter { $0.file != archived && overlaps($0.file) } ?? []
        guard !overlapping.isEmpty else { return nil }
        let segment = try openSegment(cancellation)
        for member in Set(overlapping.map(\.file.member)).sorted() {
            for entry in overlapping.filter({ $0.file.member == member }).sorted(by: { $0.file.end > $1.file.end }) {
                let comparison = try compare(segment, with: entry, cancellation)
                if comparison == .different { return entry.file }
                if comparison == .same { break }
            }
        }
        return nil
    }

    /// Stores the file. Returns false if one of that name has another history.
    private func deliver(_ cancellation: CancellationToken) throws(StorageError) -> Bool {
        let copy = copyPath.flatMap { FileOperations.exists($0) ? $0 : nil }
        // A corrupt file must not reach the archive. The copy was checked when it was made.
        if copy == nil {
            guard !FileOperations.isAbsent(item.path) else { throw .removed(file: item.path) }
            _ = try openSegment(cancellation)
        }
        // A clone that is short of space too makes its base snapshots at the same path in the directory.
        if FileOperations.directoryOf(item.path) == store.path, !item.file.isCompressed,
            try StateMark(BackupFile.readMetadata(item.path).1).position != item.range.end
        {
            throw .removed(file: item.path)
        }
        try store.add(records, scratch: scratchPath, cancellation)
        if try put(copy, replacing: false, cancellation) { return true }
        // A file in cold storage can be neither compared nor shown to be corrupt. The audit reports it if it is needed.
        if view?.entries.contains(where: { $0.file == archived && $0.isCold }) == true { return true }
        // The bytes may differ, because a member that applies entries again after a restart also records them again.
        // Equal sizes prove nothing either.
        let entry = ArchiveListing.Entry(file: archived, bytes: item.bytes)
        let comparison = try compare(openSegment(cancellation), with: entry, cancellation)
        if comparison == .unusable { _ = try put(copy, replacing: true, cancellation) }
        return comparison != .different
    }

    /// Reads every page of a segment. Returns nil for a base snapshot, which was verified when it was made.
    private func openSegment(_ cancellation: CancellationToken) throws(StorageError) -> Segment? {
        guard !item.file.isBase else { return nil }
        guard !FileOperations.isAbsent(item.path) else { throw .removed(file: item.path) }
        return try Segment.verified(item.file, at: item.path, cancellation)
    }

    /// Whether an archived file is a segment with some of this file's entries. Of a base snapshot, only the last entry
    /// counts.
    private func overlaps(_ file: HistoryFile) -> Bool {
        !file.isBase && file.start < item.end && (item.file.isBase ? file.end >= item.end : file.end > item.start)
    }

    /// See `ArchiveStore.put`.
    private func put(_ copy: String?, replacing: Bool, _ cancellation: CancellationToken) throws(StorageError) -> Bool {
        func put(_ path: String) throws(StorageError) -> Bool {
            try store.put(path, as: archived.name, in: site.directory, replacing: replacing, cancellation)
        }
        if let copy { return try put(copy) }
        try site.makeScratchDirectory()
        // A base snapshot that is compressed already was made where the store needs it.
        if item.file.isCompressed { return try put(item.path) }
        // The command of a killed server may still be running, and must not find half a file under its name.
        let source = store.isLocal ? scratchPath : site.scratchDirectory + "/" + item.file.compressed.name
        defer { for path in [scratchPath, source] { try? FileOperations.remove(path) } }
        try FileOperations.remove(scratchPath)
        try Zstd.compress(item.path, to: scratchPath, cancellation)
        if source != scratchPath { try FileOperations.rename(scratchPath, to: source) }
        return try put(source)
    }

    /// - Parameter segment: Nil if this file is a base snapshot.
    private func compare(_ segment: Segment?, with entry: ArchiveListing.Entry, _ cancellation: CancellationToken)
        throws(StorageError) -> Comparison
    {
        let file = entry.file
        do throws(StorageError) {
            let copy = try ArchivedCopy(entry, at: site, scratch: scratchPath, cancellation)
            defer { withExtendedLifetime(copy) {} }
            let isSame =
                if file.isBase {
                    try isOwnState(copy.baseState())
                } else if let segment {
                    try segment.hasSameHistory(as: copy.segment())
                } else {
                    try copy.segment().position(at: item.end).position.time == item.range.end.time
                }
            return isSame ? .same : .different
        } catch {
            if case .corrupted(item.path, _, _) = error { throw error }
            if error.isCorruption || store.lacks(file, in: site.directory) { return .unusable }
            // A file that cannot be read just now may still contradict this one. But one in cold storage may never be
            // readable, and neither may one in a directory that another member has written as another user.
            let isOutOfReach =
                entry.isCold || store.isLocal && file.member != site.member && error.writeStall != .diskFull
            guard isOutOfReach, !cancellation.isCancelled else { throw error }
            return .unusable
        }
    }

    /// Whether this base snapshot has that state. Only the position is known of one that is compressed or has been moved.
    private func isOwnState(_ state: StateMark) throws(StorageError) -> Bool {
        guard !item.file.isCompressed, FileOperations.exists(item.path) else { return state.position == item.range.end }
        return try state == StateMark(BackupFile.readMetadata(item.path).1)
    }
}
