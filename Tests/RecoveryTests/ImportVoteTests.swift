import Raft
import Testing

@testable import Recovery

@Suite("The election of the source of an import")
struct ImportVoteTests {
    private static func vote(_ member: UInt64, term: UInt64 = 2, index: UInt64, voters: [[UInt64]] = [[1, 2, 3]])
        -> ImportVote
    {
        let log = ImportVote.Log(
            lastTerm: term, lastIndex: index, committed: 0, applied: 0, term: term + member, voterSets: voters,
            peers: [])
        return ImportVote(cluster: 7, member: member, log: log, memberIDs: voters.last ?? [])
    }

    /// Lets the members exchange votes until nothing changes.
    private static func settle(_ votes: [ImportVote]) -> [ImportVote] {
        var votes = votes
        while true {
            let before = votes
            for position in votes.indices {
                votes[position].update(with: votes.filter { $0.member != votes[position].member })
            }
            if votes == before { return votes }
        }
    }

    @Test(
        "A majority elects its most recent log, in which a later term beats more entries, and continues in the highest term"
    )
    func majorityElectsItsMostRecentLog() {
        let votes = Self.settle([Self.vote(1, term: 3, index: 10), Self.vote(3, term: 2, index: 50)])
        #expect(votes.map(\.source?.member) == [1, 1] && votes[0].source?.index == 10 && votes[0].source?.term == 5)
    }

    @Test("A member that comes later accepts the result, even if its log is longer")
    func lateMemberAcceptsTheResult() {
        let early = Self.settle([Self.vote(1, index: 10), Self.vote(2, index: 20)])
        #expect(Self.settle(early + [Self.vote(3, index: 21)]).map(\.source?.member) == [2, 2, 2])
    }

    @Test("A learner neither wins nor counts")
    func learnerNeitherWinsNorCounts() {
        #expect(Self.settle([Self.vote(1, index: 10), Self.vote(4, index: 5)]).allSatisfy { $0.source == nil })
        let votes = Self.settle([Self.vote(1, index: 10), Self.vote(2, index: 9), Self.vote(4, index: 11)])
        #expect(votes.map(\.source?.member) == [1, 1, 1])
    }

    @Test("A membership change that may not be committed needs a majority before it and after it")
    func uncommittedMembershipChangeNeedsBothMajorities() {
        let changing = Self.vote(1, index: 11, voters: [[1, 2], [1]])
        #expect(Self.settle([changing])[0].source == nil)
        #expect(Self.settle([changing, Self.vote(2, index: 10, voters: [[1, 2]])])[0].source?.member == 1)
    }

    @Test("A vote stays with a silent candidate, which may have won")
    func voteStaysWithSilentCandidate() {
        var first = Self.vote(1, index: 10)
        first.update(with: [Self.vote(2, index: 20)])
        #expect(Self.settle([first, Self.vote(3, index: 30)]).allSatisfy { $0.source == nil })
    }

    @Test("With lost and outdated responses, one member wins, and its log is at least as recent as those of a majority")
    func anyScheduleElectsOneCompleteLog() {
        var random = SplitMix64(seed: 1)
        for _ in 0..<500 {
            let ids = Array(1...(2 + random.below(4)))
            var history = ids.map { [Self.vote($0, term: 1 + random.below(2), index: random.below(4), voters: [ids])] }
            for _ in 0..<random.below(40) {
                let position = Int(random.below(UInt64(ids.count)))
                let others = history.indices.filter { $0 != position && random.below(2) == 0 }.map {
                    history[$0][Int(random.below(UInt64(history[$0].count)))]
                }
                var vote = history[position][history[position].count - 1]
                vote.update(with: others)
                history[position].append(vote)
            }
            let votes = Self.settle(history.compactMap(\.last))
            let winner = votes.first { $0.member == votes[0].source?.member }?.log
            #expect(Set(votes.map(\.source?.member)).count == 1)
            let covered = votes.count {
                ($0.log.lastTerm, $0.log.lastIndex) <= (winner?.lastTerm ?? 0, winner?.lastIndex ?? 0)
            }
            #expect(covered > ids.count / 2)
        }
    }
}
