import History
import Raft
import StateStore
import StorageFiles

/// The states that the members of an archive have recorded at one log index, so that one bad copy does not veto two
/// good ones.
///
/// Every segment has the counters after each entry, but a state hash only where its member flushed. The vote is
/// therefore on the counters, and a replay decides between hashes.
struct ArchiveVote {
    private struct Record: Equatable {
        let position: HistoryPosition
        let term: Term
    }

    private let ballots: [(segment: SegmentCatalog.Item, record: Record)]

    /// An unreadable segment has no vote.
    init(_ segments: [SegmentCatalog.Item], at index: UInt64) {
        ballots = segments.filter { $0.header.start.index <= index && index <= $0.header.end.index }.compactMap {
            segment in
            (try? segment.open().position(at: index)).map { (segment, Record(position: $0.position, term: $0.term)) }
        }
    }

    private func members(where isCounted: (Record) -> Bool) -> Set<MemberID> {
        Set(ballots.filter { isCounted($0.record) }.map(\.segment.header.file.member))
    }

    /// Whether two members other than `member` have recorded the counters of `mark`.
    func confirms(_ mark: StateMark, against member: MemberID) -> Bool {
        members { $0 == Record(position: mark.position, term: mark.term) }.subtracting([member]).count >= 2
    }

    /// The segments that contradict a majority of at least three members; nil if there is no such majority.
    var outvoted: [SegmentCatalog.Item]? {
        guard members(where: { _ in true }).count >= 3 else { return nil }
        let winner = ballots.map(\.record).first { record in
            members { $0 == record }.count > members { $0 != record }.count
        }
        return winner.map { winner in ballots.filter { $0.record != winner }.map(\.segment) }
    }

    static func error(for path: String, at index: UInt64) -> StorageError {
        .corrupted(
            file: path, location: "index \(index)",
            reason: "the files of two other members contradict it, so its member had a wrong state; move it away")
    }
}
