import Recovery
import StateTransfer
import TestSupport
import Testing

@Suite("Restored hosts agree on one result")
struct RestoreVoteTests {
    private func vote(_ name: String, of count: Int = 3, number: UInt64, fingerprint: UInt64 = 1, revision: UInt64 = 5)
        -> RestoreVote
    {
        RestoreVote(
            name: name, number: number, fingerprint: fingerprint,
            peerURLs: Dictionary(uniqueKeysWithValues: (0..<count).map { ("\($0)", ["http://\($0):2380"]) }),
            counters: Counters(revision: revision, keysIndex: 5), followsClock: false, marksCompacted: false)
    }

    private func settle(_ votes: inout [RestoreVote]) {
        for _ in 1...4 * votes.count {
            for host in votes.indices {
                let others = votes.filter { $0.own.name != votes[host].own.name }
                votes[host].update(with: others, at: 0)
            }
        }
    }

    /// Each host sees any of the others, as they were at any time since it last saw them.
    @Test(arguments: [2, 3, 4, 5])
    func delayedVotesGiveOneResultThatAMajorityAdopts(count: Int) {
        for seed in 0..<UInt64(300) {
            var random = SeededGenerator(seed: seed)
            var votes = (0..<count).map { vote("\($0)", of: count, number: random.next() | 1) }
            var past = votes.map { [$0] }
            var seen = [[Int]](repeating: [Int](repeating: 0, count: count), count: count)
            for _ in 0..<Int.random(in: 0..<60, using: &random) {
                let host = Int.random(in: 0..<count, using: &random)
                let visible = votes.indices.filter { $0 != host && !random.once(in: 3) }
                for other in visible {
                    seen[host][other] += Int.random(in: 0..<past[other].count - seen[host][other], using: &random)
                }
                votes[host].update(with: visible.map { past[$0][seen[host][$0]] }, at: 0)
                past[host].append(votes[host])
            }
            settle(&votes)
            let results = votes.compactMap(\.result)
            #expect(results.count > count / 2 && results.allSatisfy { $0 == results[0] }, "seed \(seed)")
        }
    }

    @Test func majorityTakesTheHighestCounters() {
        var votes = [vote("0", number: 1, revision: 9), vote("2", number: 2)]
        settle(&votes)
        #expect(votes.map(\.result?.counters.revision) == [9, 9] && votes[0].result?.members["2"] == 2)
    }

    @Test func otherBackupOrFlagsDoNotCount() {
        var votes = [vote("0", number: 1), vote("1", number: 2, fingerprint: 2)]
        settle(&votes)
        #expect(votes.allSatisfy { $0.result == nil && $0.candidate == nil })
    }

    @Test func resultOfAnEarlierRestoreIsNotAdopted() {
        var votes = (0..<3).map { vote("\($0)", number: UInt64($0 + 1)) }
        settle(&votes)
        votes[0] = vote("0", number: 4)
        settle(&votes)
        #expect(votes[0].result == nil)
        votes[1] = vote("1", number: 5)
        settle(&votes)
        #expect(votes[0].result == votes[1].result && votes[0].result != nil)
        #expect(votes[0].result?.cluster != votes[2].result?.cluster)
    }

    @Test func voteIsFreeOnlyOnceItsCandidateIsRestoredAgain() {
        var votes = [vote("0", number: 1), vote("1", number: 2)]
        let candidate = vote("2", number: 9)
        for host in votes.indices { votes[host].update(with: [candidate], at: 0) }
        settle(&votes)
        #expect(votes.allSatisfy { $0.result == nil })
        votes.append(vote("2", number: 3, fingerprint: 2))
        settle(&votes)
        #expect(votes.map { $0.result != nil } == [true, true, false])
    }
}
