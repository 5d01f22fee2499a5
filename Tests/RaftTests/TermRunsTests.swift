import Raft
import TestSupport
import Testing

@Suite("Run-length encoded log terms")
struct TermRunsTests {
    private let termRuns = log([2, 2, 4, 4, 4, 7], compacted: at(10, in: 1))

    @Test("Terms are known for the log's entries and the compaction point only")
    func termIsKnownOnlyFromCompactionPointToLastIndex() {
        #expect(termRuns.runs.count == 3)
        #expect(
            (9...17 as ClosedRange<UInt64>).map { termRuns.term(at: Index($0)) } == [nil, 1, 2, 2, 4, 4, 4, 7, nil])
        #expect(
            termRuns.contains(at(15, in: 4)) && !termRuns.contains(at(15, in: 7)) && !termRuns.contains(at(17, in: 7)))
    }

    @Test("Truncating and appending the same entries gives an equal value")
    func truncateThenAppendRestoresEqualValue() {
        var copy = termRuns
        copy.truncate(from: 14)
        #expect(copy == log([2, 2, 4], compacted: at(10, in: 1)))
        copy.append(count: 2, term: 4)
        copy.append(count: 1, term: 7)
        #expect(copy == termRuns)
        copy.truncate(from: 11)
        #expect(copy == TermRuns(compacted: at(10, in: 1)))
    }

    @Test("Compaction at any index keeps the later entries", arguments: 10...16 as ClosedRange<UInt64>)
    func compactionKeepsLaterEntries(index: UInt64) {
        var copy = termRuns
        copy.compact(to: Index(index))
        #expect(copy.last == termRuns.last)
        for index in index...17 { #expect(copy.term(at: Index(index)) == termRuns.term(at: Index(index))) }
        #expect(copy.compacted.index == Index(index))
    }

    @Test("lastPosition finds the last position within an index bound and a term bound")
    func lastPositionRespectsIndexAndTermBounds() {
        #expect(termRuns.lastPosition(upTo: 99, termAtMost: 9) == at(16, in: 7))
        #expect(termRuns.lastPosition(upTo: 16, termAtMost: 6) == at(15, in: 4))
        #expect(termRuns.lastPosition(upTo: 14, termAtMost: 4) == at(14, in: 4))
        #expect(termRuns.lastPosition(upTo: 14, termAtMost: 3) == at(12, in: 2))
        #expect(termRuns.lastPosition(upTo: 14, termAtMost: 1) == at(10, in: 1))
        #expect(termRuns.lastPosition(upTo: 3, termAtMost: 9) == at(10, in: 1))
    }

    @Test("A value rebuilt from its runs is equal to the original")
    func rebuildingFromRunsGivesEqualValue() {
        #expect(TermRuns(compacted: termRuns.compacted, runs: termRuns.runs, last: termRuns.last.index) == termRuns)
    }

    @Test("Random operations match an array model", arguments: 1...20 as ClosedRange<UInt64>)
    func randomOperationsMatchArrayModel(seed: UInt64) {
        var generator = SeededGenerator(seed: seed)
        var termRuns = TermRuns()
        var compacted = 0
        var terms: [UInt64] = [0]
        for _ in 0..<200 {
            switch Int.random(in: 0..<4, using: &generator) {
            case 0 where terms.count - 1 > compacted:
                let from = Int.random(in: (compacted + 1)..<terms.count, using: &generator)
                terms.removeLast(terms.count - from)
                termRuns.truncate(from: Index(UInt64(from)))
            case 1:
                compacted = Int.random(in: compacted..<terms.count, using: &generator)
                termRuns.compact(to: Index(UInt64(compacted)))
            default:
                let term = terms[terms.count - 1] + UInt64.random(in: 0...1, using: &generator)
                let count = Int.random(in: 1...3, using: &generator)
                terms += Array(repeating: term, count: count)
                termRuns.append(count: UInt64(count), term: Term(term))
            }
            #expect(termRuns.last == at(UInt64(terms.count - 1), in: terms[terms.count - 1]))
            for (index, term) in terms.enumerated() {
                #expect(termRuns.term(at: Index(UInt64(index))) == (index < compacted ? nil : Term(term)))
            }
        }
    }
}
