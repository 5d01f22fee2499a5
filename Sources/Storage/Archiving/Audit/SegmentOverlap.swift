import Raft
import StateStore
import StorageFiles

/// Two archived segments that have an entry's index in common.
///
/// A member that applies entries again after a crash leaves such a pair, and its files agree. If they do not, two
/// copies of the cluster have written to one archive, and the timeline cannot be restored. See "Two histories" in
/// docs/architecture/archive.md.
struct SegmentOverlap: Hashable, Sendable {
    let earlier: ArchiveListing.Entry
    let later: ArchiveListing.Entry

    /// The last index that both have.
    var index: UInt64 { min(earlier.file.end, later.file.end) }

    var isOfOneMember: Bool { earlier.file.member == later.file.member }

    /// Pairs each segment with the one of its member that reaches furthest into it.
    ///
    /// - Parameters:
    ///   - entries: Those of one timeline, in the order of the log.
    ///   - acrossMembers: True pairs it with that of any member.
    static func all(among entries: some Sequence<ArchiveListing.Entry>, acrossMembers: Bool = false) -> [SegmentOverlap]
    {
        var furthest: [MemberID: ArchiveListing.Entry] = [:]
        var overlaps: [SegmentOverlap] = []
        for entry in entries where !entry.file.isBase && !entry.file.isOpen {
            let group = acrossMembers ? MemberID.none : entry.file.member
            let previous = furthest[group]
            if let previous, entry.file.start < previous.file.end {
                overlaps.append(SegmentOverlap(earlier: previous, later: entry))
            }
            if entry.file.end > previous?.file.end ?? 0 { furthest[group] = entry }
        }
        return overlaps
    }

    /// The error for two files that do not agree.
    func conflict(at site: ArchiveSite) -> StorageError {
        .rejected(
            "\(earlier.file.name) and \(later.file.name) in \(site.directory) have different "
                + "histories for the same indexes, so the archive cannot be restored. A clone or an old copy of "
                + "the data directory has written there; stop any clone, and "
                + site.store.adviceOnConflict(in: site.directory))
    }

    /// Fetches both files, and compares them.
    ///
    /// - Throws: `corrupted` if one of them is.
    func hasOneHistory(at site: ArchiveSite, _ cancellation: CancellationToken) throws(StorageError) -> Bool {
        let first = try ArchivedCopy(earlier, at: site, scratch: site.scratchPath("earlier"), cancellation)
        let second = try ArchivedCopy(later, at: site, scratch: site.scratchPath("later"), cancellation)
        defer { withExtendedLifetime((first, second)) {} }
        return try first.segment().hasSameHistory(as: second.segment())
    }
}
