import EtcdFormats
import Testing

@testable import Recovery

@Suite("The comparison of the members' data before an import")
struct ImportComparisonTests {
    /// One of three members. Its history differs from the true one from the revision `corruption` on.
    private func vote(
        _ member: UInt64, _ revisions: ClosedRange<Int64> = 0...9, corruption: Int64 = .max, alarms: [UInt64] = []
    )
        -> ImportVote
    {
        let log = ImportVote.Log(
            lastTerm: 2, lastIndex: UInt64(revisions.upperBound), committed: 0, applied: 0, term: 2,
            voterSets: [[1, 2, 3]],
            peers: [])
        var vote = ImportVote(cluster: 7, member: member, log: log, memberIDs: [1, 2, 3])
        vote.contents.compacted = revisions.lowerBound
        vote.contents.revision = revisions.upperBound
        vote.contents.corruptMembers = alarms
        for revision in revisions {
            let hash = UInt64(revision) + (revision >= corruption ? 1000 : 0)
            vote.contents.sums[revision] = RevisionHashes.Sums(keys: hash, changes: hash - UInt64(revisions.lowerBound))
        }
        return vote
    }

    private func verdicts(_ votes: ImportVote...) -> [ImportComparison.Verdict] {
        votes.map { own in ImportComparison(own, others: votes.filter { $0.member != own.member }).verdict }
    }

    @Test func majorityProceedsOnceItHasExchangedHashes() {
        #expect(verdicts(vote(1)) == [.incomplete])
        #expect(verdicts(vote(1, 3...9), vote(2, 0...5)) == [.proceed, .proceed])
        var unanswered = vote(1)
        unanswered.contents.sums[5] = nil
        #expect(verdicts(unanswered, vote(2, 0...5)) == [.incomplete, .incomplete])
    }

    @Test func membersWithoutCommonRevisionsWaitForTheThird() {
        #expect(verdicts(vote(1, 6...9), vote(2, 0...3)) == [.incomplete, .incomplete])
        #expect(verdicts(vote(1, 6...9), vote(2, 0...3), vote(3)).allSatisfy { $0 == .proceed })
    }

    @Test func twoMembersOutvoteTheThird() {
        #expect(verdicts(vote(1), vote(2), vote(3, corruption: 4)) == [.proceed, .proceed, .suspect])
        var skipped = vote(3)
        skipped.contents.endHash = 1
        #expect(verdicts(vote(1), vote(2), skipped) == [.proceed, .proceed, .suspect])
    }

    @Test func memberBehindTheDifferenceDoesNotDecideIt() {
        #expect(verdicts(vote(1, 0...3), vote(2), vote(3, corruption: 4)).allSatisfy { $0 == .disputed(2, 3) })
    }

    @Test func alarmsOfTheMostRecentLogCount() {
        #expect(verdicts(vote(1, 0...5), vote(2, alarms: [1])) == [.suspect, .incomplete])
        #expect(verdicts(vote(1, 0...5, alarms: [1]), vote(2)) == [.proceed, .proceed])
        #expect(verdicts(vote(1, alarms: [0])) == [.alarmed] && verdicts(vote(1, alarms: [2, 3])) == [.alarmed])
    }

    @Test func lateMemberThatDiffersJoinsOnlyIfOutvoted() {
        var source = vote(2)
        source.force()
        #expect(verdicts(vote(3, corruption: 4), source)[0] == .disputed(3, 2))
        #expect(verdicts(vote(3, corruption: 4), source, vote(1))[0] == .proceed)
    }

    @Test func electionIgnoresAVoteThatIsNotBinding() {
        var own = vote(1)
        var other = vote(2)
        other.isBinding = false
        own.update(with: [other])
        #expect(own.candidate == 1)
    }
}
