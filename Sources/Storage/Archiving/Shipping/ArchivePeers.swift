import Codec
import HistoryStore
import Raft
import StateStore

/// The files that other members have archived in the same directory, and whether one of them is about to. Does no I/O.
///
/// The available member with the lowest ID archives. That choice only decides who waits: a segment is skipped only for
/// files that exist, so members that disagree about it cause a duplicate or a delay, never a gap. See
/// docs/architecture/archive.md#one-copy-of-each-range.
struct ArchivePeers {
    private var peers: [(member: MemberID, report: ArchiveReport, heardAt: MonotonicTime)] = []
    /// The members whose files are not in this member's directory, although its path is the same.
    var separate: [MemberID] = []
    /// The last index at which a peer's state was in doubt. Everyone archives it, so that `ArchiveVote` has a majority.
    private var disputedIndex: UInt64?
    /// The last files that this process has delivered. Skipped ones get no receipt, or two members could each count on
    /// the other.
    var receipts: [ArchiveReport.Receipt] = []

    /// Reports arrive four times a second.
    private static let maxSilence = 5 * HistorySettings.second

    var isEmpty: Bool { peers.isEmpty }

    mutating func update(_ incoming: ArchiveMailbox.Incoming, destination: UInt64, index: UInt64, at now: MonotonicTime)
    {
        for (member, state) in incoming {
            peers.removeAll { $0.member == member }
            guard let report = state.archives.first(where: { $0.destination == destination }) else { continue }
            if state.status == .serving { peers.append((member, report, now)) } else { disputedIndex = index }
        }
    }

    mutating func addReceipt(for item: HistoryItem) {
        receipts = receipts.suffix(ArchiveReport.maxReceipts - 1)
        receipts.append(ArchiveReport.Receipt(timeline: item.timeline, start: item.start, end: item.end))
    }

    /// A process delivers its first file itself, so that a broken destination shows before it is needed.
    func mayDeliver(_ item: HistoryItem) -> Bool { !receipts.isEmpty && disputedIndex.map { item.start > $0 } ?? true }

    func hasArchiver(before member: MemberID, at now: MonotonicTime) -> Bool {
        peers.contains {
            $0.member < member && $0.report.isAvailable && now - $0.heardAt < Self.maxSilence
                && !separate.contains($0.member)
        }
    }

    /// The files for which there are receipts; those of one member are together and oldest first.
    func files(of timeline: UInt32) -> [[HistoryFile]] {
        peers.map { peer in
            peer.report.receipts.filter { $0.timeline == timeline }.map { receipt in
                let kind: HistoryFile.Kind =
                    receipt.isBase ? .base(index: receipt.end) : .segment(first: receipt.start + 1, last: receipt.end)
                return HistoryFile(kind, member: peer.member, isCompressed: true)
            }
        }
    }

    /// The peers' files that make a segment redundant, and their newest base snapshot up to its end. Empty if an entry
    /// is missing.
    ///
    /// - Parameter archived: The entries up to this index are not needed.
    func substitutes(for segment: HistoryItem, after archived: UInt64) -> [HistoryFile] {
        let files = files(of: segment.timeline).joined().filter { !separate.contains($0.member) }.sorted {
            $0.end > $1.end
        }
        var found = Array(files.filter { $0.isBase && $0.end <= segment.end }.prefix(1))
        var end = max(segment.start, archived)
        while end < segment.end {
            guard let next = files.first(where: { $0.start <= end && $0.end > end }) else { return [] }
            found.append(next)
            end = next.end
        }
        return found
    }
}
