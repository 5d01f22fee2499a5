import Recovery
import SQLite
import TestSupport
import Testing

@Suite("An archive to which one member has sent wrong records")
struct ArchiveVoteTests {
    private let scratch = TestDirectory()

    private static let wrongHashes = "UPDATE states SET state_hash = printf('%032d', 7) WHERE \"index\" > 35"
    private static let wrongCounters = """
        UPDATE states SET revision = revision + 1 WHERE "index" > 35; UPDATE log SET revision = revision + 1 WHERE "index" > 35
        """

    @Test(arguments: [wrongHashes, wrongCounters], [1, 2])
    func onlyTwoGoodCopiesOutvoteIt(corruption: String, goodCopies: Int) throws {
        let log = ModelLog()
        let archive = scratch("archive")
        let timeline = try ArchivingMember(scratch("bad"), log, member: 3, segmentEnds: [20, 60], bases: []).archive(
            to: archive)
        try Connection(timeline + ArchivingMember.segment(21, 60, member: 3), as: .scratch).execute(corruption)
        try ArchivingMember(scratch("a"), log).archive(to: archive)
        if goodCopies == 2 {
            try ArchivingMember(scratch("b"), log, member: 2, segmentEnds: [22, 48, 60], bases: [48]).archive(
                to: archive)
        }
        for index in [44, 60] {
            let error = failure {
                try ArchiveRestore(archive, to: .index(UInt64(index)))
                    .run(as: Restore(name: nil, peerURLs: nil, bump: 0), into: scratch("new\(index)"))
            }
            try #require(error.isEmpty == (goodCopies == 2), "\(error)")
            if error.isEmpty {
                #expect(try ModelLog.State(of: scratch("new\(index)")) == log.states[index])
            }
        }
        if goodCopies == 2 {
            #expect(try "\(RestoreVerification(archive).problems)".contains("two other members contradict it"))
        }
    }
}
