import Raft
import StateStore
import StorageFiles

/// A delivery's knowledge of one timeline of an archive. It comes from a listing, and is then kept up to date with the
/// member's own deliveries, so that those need no listing of their own. Does no I/O.
struct ArchiveView: Sendable {
    /// The oldest part of the timeline. What precedes it has been pruned or forgotten, or was never there.
    struct Beginning: Sendable {
        let index: UInt64
        /// The last index that follows without a gap.
        let end: UInt64
        let firstBase: HistoryFile?
        let hasOtherMembers: Bool
    }

    let timeline: Timeline
    /// The listed files that the member's next ones may overlap, in the order of the log.
    private(set) var entries: [ArchiveListing.Entry]
    /// The last index in the listed files that have this member's ID; 0 if there are none.
    let ownEnd: UInt64
    private(set) var hasOwnFile: Bool
    /// Nil if the timeline has no files.
    private(set) var beginning: Beginning?
    /// A file that has the newest entry which this member has delivered. While it exists, the archive is still there.
    private(set) var anchor: HistoryFile?
    /// The `seen` records with which the timeline would replace all others.
    var unseen: [RemoteRecord] = []

    /// - Parameter delivered: `ArchiveProgress.lastIndex`.
    init(_ timeline: Timeline, _ listed: [ArchiveListing.Entry], member: MemberID, delivered: UInt64?) {
        self.timeline = timeline
        entries = listed.contains(where: \.file.isOpen) ? listed.filter { !$0.file.isOpen } : listed
        let files = entries.lazy.map(\.file)
        ownEnd = files.reduce(0) { $1.member == member ? max($0, $1.end) : $0 }
        hasOwnFile = files.contains { $0.member == member }
        beginning = files.first.map { first in
            Beginning(
                index: first.start, end: files.reduce(first.start) { $1.start <= $0 ? max($0, $1.end) : $0 },
                firstBase: files.first(where: \.isBase), hasOtherMembers: files.contains { $0.member != member })
        }
        // A later base snapshot counts, because pruning may remove all segments up to one.
        anchor = delivered.flatMap { index in files.last { $0.end >= index && ($0.isBase || $0.start < index) } }
    }

    /// The error for a member that has archived entries which it has never had, or nil. Pruning may have left no
    /// overlapping file that would show this.
    ///
    /// - Parameter lastIndex: The last entry that the member has had.
    func conflict(withLogEndingAt lastIndex: UInt64, at site: ArchiveSite) -> StorageError? {
        guard ownEnd > lastIndex else { return nil }
        return .rejected(
            "\(site.directory) has a different history: entries up to \(ownEnd) with this member's ID, which it has never "
                + "had, as when a clone archives there or an old copy of the data directory was put back; "
                + site.store.adviceOnConflict(in: site.directory))
    }

    /// Whether a segment has yet to be compared with listed files.
    func reaches(into segment: HistoryItem) -> Bool {
        entries.contains { !$0.file.isBase && $0.file.end > segment.start }
    }

    /// Takes in a finished delivery of `file`.
    ///
    /// - Parameter substitutes: The files that have made it unnecessary, if any.
    mutating func add(_ file: HistoryFile, substitutes: [HistoryFile]) {
        if !file.isBase || anchor == nil { anchor = substitutes.last ?? file }
        if substitutes.isEmpty {
            hasOwnFile = true
            unseen = []
            if file.start < beginning?.index ?? 0 { beginning = nil }
        }
        guard !file.isBase else { return }
        let added = substitutes.filter { new in !entries.contains { $0.file == new } }
        entries = (entries + added.map { ArchiveListing.Entry(file: $0) }).filter { $0.file.end > file.end }
    }
}
