import Glibc
import History
import Raft
import SQLite
import StateStore
import StorageFiles

/// The segments and base snapshots of `member/history`, or of a part of an archive, as listed at one moment.
///
/// The directory is never modified, and a server may be writing to it. A file that cannot be read is listed as such,
/// because others may cover for it. A file of another history is an error, because nothing tells which of the two is
/// meant. Confined to one thread.
package final class HistoryDirectory: HistoryExtent {
    package struct UnreadableFile: Sendable {
        package let file: HistoryFile
        package let error: StorageError

        package init(file: HistoryFile, error: StorageError) {
            self.file = file
            self.error = error
        }

        package var end: UInt64 { file.end }
    }

    /// The entries after `start` and up to `end`, which no readable segment has.
    package struct Gap: Equatable, Sendable {
        package let start: HistoryPosition
        package let end: HistoryPosition
    }

    package let path: String
    /// The timeline of the newest file; nil if none is readable.
    package let timeline: Timeline?
    /// Ordered by their first index, including redundant copies.
    package let segments: [SegmentCatalog.Item]
    /// Ordered by index. Each agrees with the segments.
    package let bases: [BaseSnapshot]
    package let unreadable: [UnreadableFile]
    /// A base snapshot that no segment reaches forms an empty window.
    package let history: RecordedHistory

    /// Joins files of an archive, which must all belong to one timeline.
    ///
    /// - Parameter named: The timeline after which the path is named, if any.
    package convenience init(
        archived path: String, named: Timeline?, segments: [SegmentCatalog.Item], bases: [BaseSnapshot],
        unreadable: [UnreadableFile]
    )
        throws(StorageError)
    {
        let listing = Listing(path, segments: segments, bases: bases, unreadable: unreadable)
        let found = listing.timelines.map(\.timeline)
        if let expected = named ?? found.first(where: { $0.number != Timeline.unassigned })
            ?? found.first
        {
            try listing.requireAll(belongTo: "timeline \(expected)") {
                $0.cluster == expected.cluster && [expected.number, Timeline.unassigned].contains($0.number)
            }
        }
        try self.init(listing, named: named, current: nil)
    }

    /// Opens a member's own history, which continues across `--force-new-cluster` and so may have several timelines.
    ///
    /// - Parameters:
    ///   - cluster: The member's cluster; nil if its log is unreadable.
    ///   - current: The state in `tree.db`; see `RecordedHistory.init`.
    ///   - catalog: A catalog of the same history, which selects the files and may know their headers already.
    package convenience init(
        of directory: DataDirectory, cluster: ClusterID?, current: HistoryPosition? = nil,
        catalog: SegmentCatalog? = nil
    ) throws(StorageError) {
        let listing = try Listing(catalog ?? SegmentCatalog(directory: directory.history))
        if let cluster = cluster ?? listing.timelines.first?.timeline.cluster {
            try listing.requireAll(belongTo: "cluster \(cluster)") { $0.cluster == cluster }
        }
        try self.init(listing, current: current)
    }

    private init(_ listing: Listing, named: Timeline? = nil, current: HistoryPosition?) throws(StorageError) {
        var listing = listing
        history = try listing.link(current: current)
        path = listing.path
        segments = listing.segments
        bases = listing.bases
        unreadable = listing.unreadable
        let found = listing.timelines.sorted { $0.index < $1.index }.map(\.timeline)
        timeline = named ?? found.last { $0.number != Timeline.unassigned } ?? found.last
    }

    package var windows: [RetainedWindow] { history.windows }
    package var baseFiles: [HistoryFile] { bases.map(\.file) }

    package var restorable: [RetainedWindow] {
        windows.compactMap { window in
            if window.start == StateMark.origin.position { return window }
            return bases.first { window.contains($0.mark.index) }.map {
                RetainedWindow(start: $0.mark.position, end: window.end)
            }
        }
    }

    /// Puts the readable files into a new directory, durably. Closed files never change, so they are linked where that
    /// is possible.
    package func copy(to directory: String) throws(StorageError) {
        let files = segments.map { ($0.path, $0.header.file) } + bases.map { ($0.path, $0.file) }
        guard !files.isEmpty else { return }
        try FileOperations.makeDirectories(directory)
        for (source, file) in files {
            let target = directory + "/" + file.name
            if FileOperations.exists(target) { continue }
            let isLinked = !file.isOpen && FileOperations.kind(source) == .file && link(source, target) == 0
            if !isLinked { try FileOperations.copy(source, to: target) }
            try FileOperations.synchronize(target)
        }
    }
}

/// The files of a directory, divided into readable and unreadable ones.
private struct Listing {
    let path: String
    private(set) var segments: [SegmentCatalog.Item]
    private(set) var bases: [BaseSnapshot] = []
    private(set) var unreadable: [HistoryDirectory.UnreadableFile] = []

    /// Lists a member's history.
    init(_ catalog: SegmentCatalog) throws(StorageError) {
        let path = catalog.directory
        var bases = [BaseSnapshot]()
        var unreadable = [HistoryDirectory.UnreadableFile]()
        let names = try FileOperations.list(path)
        for name in names {
            guard let file = HistoryFile(extendedName: name), file.prefix == nil, !names.contains(file.name) else {
                continue
            }
            let error = StorageError.rejected(
                "\(path)/\(name) cannot be read; decompress or decrypt it to \(file.name)")
            unreadable.append(.init(file: file, error: error))
        }
        for file in HistoryFile.all(named: names) where file.isBase && catalog.includes(file) {
            do { bases.append(try BaseSnapshot(file, in: path)) } catch {
                // Retention may have removed it meanwhile.
                if !FileOperations.isAbsent(path + "/" + file.name) {
                    unreadable.append(.init(file: file, error: error))
                }
            }
        }
        let listed = catalog.list()
        if let failure = listed.failure { throw failure }
        self.init(path, segments: listed.segments, bases: bases, unreadable: unreadable + listed.unreadable)
    }

    init(
        _ path: String, segments found: [SegmentCatalog.Item], bases: [BaseSnapshot],
        unreadable failed: [HistoryDirectory.UnreadableFile]
    ) {
        self.path = path
        segments = found
        self.bases = bases
        for (file, error) in failed.map({ ($0.file, $0.error) }) {
            // A commit zeroes the header of the journal (sqlite.org/pragma.html#pragma_journal_mode).
            let journal = "\(path)/\(file.name)-journal"
            guard file.isOpen, FileSystem.simulated == nil, FileOperations.readSmallFile(journal)?.first ?? 0 != 0
            else {
                unreadable.append(.init(file: file, error: error))
                continue
            }
            do { if let copy = try rolledBackCopy(of: file, in: path) { segments.append(copy) } } catch {
                unreadable.append(.init(file: file, error: error))
            }
        }
        segments.sort { $0.header.start.index < $1.header.start.index }
    }

    /// A crash during a commit leaves a hot journal, and SQLite reads the file only after a writer has rolled that
    /// back.
    private func rolledBackCopy(of file: HistoryFile, in path: String) throws(StorageError) -> SegmentCatalog.Item? {
        let scratch = try ScratchDirectory()
        for name in [file.name + "-journal", file.name] {
            try FileOperations.requireFile(path + "/" + name, followLinks: true)
            try FileOperations.copy(path + "/" + name, to: scratch.path + "/" + name)
        }
        guard let closed = try HistoryWriter.close(file, in: scratch.path),
            let segment = try Segment.open(closed, in: scratch.path)
        else { return nil }
        return SegmentCatalog.Item(directory: scratch.path, header: segment.header, owner: scratch)
    }

    var timelines: [(path: String, index: UInt64, timeline: Timeline)] {
        segments.map { ($0.path, $0.header.end.index, $0.header.timeline) }
            + bases.map { ($0.path, $0.mark.index, $0.timeline) }
    }

    func requireAll(belongTo expected: String, _ belongs: (Timeline) -> Bool) throws(StorageError) {
        guard let foreign = timelines.first(where: { !belongs($0.timeline) }) else { return }
        throw .rejected(
            "\(foreign.path) belongs to timeline \(foreign.timeline), not to \(expected); move it out of \(path)")
    }

    /// Joins the files to one history. A segment that proves to be corrupt or is outvoted on the way becomes
    /// unreadable.
    mutating func link(current: HistoryPosition?) throws(StorageError) -> RecordedHistory {
        while true {
            do throws(StorageError) {
                let voters = segments
                var outvoted: [String: UInt64] = [:]
                func isSettled(at index: UInt64) -> Bool {
                    guard let losers = ArchiveVote(voters, at: index).outvoted else { return false }
                    for loser in losers { outvoted[loser.path] = index }
                    return true
                }
                let history = try RecordedHistory(
                    segments, bases: bases.map(\.mark.position), current: current, isSettled: isSettled)
                if outvoted.isEmpty { for base in bases { try require(base, agreesWith: history, isSettled) } }
                if outvoted.isEmpty { return history }
                for segment in voters {
                    guard let index = outvoted[segment.path] else { continue }
                    unreadable.append(
                        .init(file: segment.header.file, error: ArchiveVote.error(for: segment.path, at: index)))
                }
                segments.removeAll { outvoted[$0.path] != nil }
            } catch {
                guard case .corrupted(let file, _, _) = error,
                    let offset = segments.firstIndex(where: { $0.path == file }),
                    (try? segments[offset].open().verify()) == nil
                else { throw error }
                unreadable.append(.init(file: segments.remove(at: offset).header.file, error: error))
            }
        }
    }

    private func require(_ base: BaseSnapshot, agreesWith history: RecordedHistory, _ isSettled: (UInt64) -> Bool)
        throws(StorageError)
    {
        let mark = base.mark
        var conflict = bases.first { $0.mark.index == mark.index && $0.mark != mark }?.path
        if let item = history.parts.first(where: { $0.start <= mark.index && mark.index <= $0.end })?.segment {
            let segment = try item.open()
            // Members flush at different entries, so another member's segment may have no hash for this one.
            let isSame =
                if let recorded = try segment.marks().first(where: { $0.index == mark.index }) {
                    recorded == mark
                } else {
                    try segment.position(at: mark.index) == (mark.position, mark.term)
                }
            let isAccepted =
                isSame
                || ArchiveVote(segments, at: mark.index).confirms(mark, against: item.header.file.member)
                    && isSettled(mark.index)
            if !isAccepted { conflict = item.path }
        }
        guard let conflict else { return }
        throw .rejected(
            "\(base.path) and \(conflict) disagree about index \(mark.index), so they belong to different histories; "
                + "move the files of one of the two out of \(path)")
    }
}

/// The states that a history has and lacks.
package protocol HistoryExtent {
    var path: String { get }
    /// Nil if nothing tells it.
    var timeline: Timeline? { get }
    var windows: [RetainedWindow] { get }
    /// The states that replay can build: in each window, those from its first base snapshot on.
    var restorable: [RetainedWindow] { get }
    var unreadable: [HistoryDirectory.UnreadableFile] { get }
    var baseFiles: [HistoryFile] { get }
}

extension HistoryExtent {
    /// Whether the timeline was lost before its first segment was archived, and has only the base snapshot that each
    /// member made when it began.
    package var endedBeforeFirstSegment: Bool {
        guard let first = windows.first, let last = windows.last, windows.allSatisfy({ $0.start == $0.end }) else {
            return false
        }
        return unreadable.isEmpty && Set(baseFiles.map(\.member)).count == baseFiles.count
            && Int128(last.end.time) - Int128(first.end.time) < 3600 * HistorySettings.second
    }

    package var gaps: [HistoryDirectory.Gap] {
        guard !endedBeforeFirstSegment else { return [] }
        return zip(windows, windows.dropFirst()).map { HistoryDirectory.Gap(start: $0.end, end: $1.start) }
    }

    /// The unreadable files whose names show that the history continues after the last window.
    package var unreadableAfterEnd: [HistoryDirectory.UnreadableFile] {
        unreadable.filter { $0.end > windows.last?.end.index ?? 0 }
    }
}
