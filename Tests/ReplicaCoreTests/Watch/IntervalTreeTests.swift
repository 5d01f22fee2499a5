import MVCC
import TestSupport
import Testing

@testable import ReplicaCore

@Suite("Index of watched ranges")
struct IntervalTreeTests {
    @Test("Lookups match a linear scan under random insertions and removals", arguments: Soak.seeds(4, soak: 20))
    func lookupMatchesLinearScan(seed: UInt64) {
        var state = seed &* 0x9E37_79B9_7F4A_7C15
        func draw(_ count: Int) -> Int {
            state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return Int(state >> 33) % count
        }
        func key() -> [UInt8] { (0..<draw(3)).map { _ in UInt8(97 + draw(3)) } }
        func range() -> KeyRange {
            let range = KeyRange(key(), [.single, .open, .before(key())][draw(3)])
            return range.isEmpty ? KeyRange(range.start) : range
        }
        let tree = IntervalTree<Int>()
        let ranges = (0..<300).map { _ in range() }
        func position(_ id: Int) -> IntervalTree<Int>.Position { .init(start: ranges[id].start, number: UInt64(id)) }
        var present: [Int] = []
        for id in ranges.indices {
            tree.insert(id, at: position(id), end: ranges[id].upperBound)
            present.append(id)
            if draw(3) == 0 { tree.remove(at: position(present.remove(at: draw(present.count)))) }
            let probe = range()
            var found: [Int] = []
            while case let page = tree.values(overlapping: probe, after: found.last.map(position), limit: 7),
                !page.isEmpty
            {
                found += page
            }
            #expect(found.sorted() == present.filter { ranges[$0].intersection(probe) != nil })
        }
    }

    @Test func staysBalancedUnderSortedInsertionsAndRemovals() {
        let tree = IntervalTree<Int>()
        for number: UInt64 in 0..<4000 { tree.insert(0, at: .init(start: [1], number: number), end: nil) }
        #expect(tree.height == 12)
        for number: UInt64 in 0..<3990 { tree.remove(at: .init(start: [1], number: number)) }
        #expect(tree.height == 4)
    }
}
