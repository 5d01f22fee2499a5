import MVCC
import TestSupport
import Testing

@testable import ReplicaCore

@Suite("Index of watched ranges")
struct WatchRangesTests {
    @Test("Lookups match a linear scan under random insertions and removals", arguments: Soak.seeds(4, soak: 20))
    func lookupMatchesLinearScan(seed: UInt64) {
        var state = seed &* 0x9E37_79B9_7F4A_7C15
        func draw(_ count: Int) -> Int {
            state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return Int(state >> 33) % count
        }
        func key() -> [UInt8] { (0..<draw(3)).map { _ in UInt8(97 + draw(3)) } }
        var ranges = WatchRanges<Int>()
        var all: [Int: KeyRange] = [:]
        for id in 0..<300 {
            let range = KeyRange(key(), [.single, .open, .before(key())][draw(3)])
            ranges.insert(id, range)
            all[id] = range
            if draw(3) == 0, let (gone, range) = all.randomElement(by: draw) {
                ranges.remove(gone, range)
                all[gone] = nil
            }
            let probe = key()
            var found: [Int] = []
            ranges.forEach(of: probe) { found.append($0) }
            #expect(found.sorted() == all.filter { $0.value.contains(probe) }.keys.sorted())
        }
    }

    @Test(
        "Inserting and removing thousands of watchers of one range does not take quadratic time",
        arguments: [KeyRange.End.single, .open])
    func massInsertionAndRemovalIsNotQuadratic(end: KeyRange.End) {
        let range = KeyRange(Array("key".utf8), end)
        let counter = Counted.Counter()
        let all = (0..<10_000).map { Counted(value: $0, counter: counter) }
        var ranges = WatchRanges<Counted>()
        for _ in 0..<2 {
            for one in all { ranges.insert(one, range) }
            for one in all { ranges.remove(one, range) }
        }
        #expect(ranges.isEmpty)
        #expect(counter.count < 1_000_000, "\(counter.count) comparisons")
    }
}

/// A value that counts its comparisons.
private struct Counted: Comparable {
    final class Counter { var count = 0 }

    let value: Int
    let counter: Counter

    static func == (one: Self, other: Self) -> Bool {
        one.counter.count += 1
        return one.value == other.value
    }

    static func < (one: Self, other: Self) -> Bool {
        one.counter.count += 1
        return one.value < other.value
    }
}

extension Dictionary where Key == Int {
    fileprivate func randomElement(by draw: (Int) -> Int) -> (Int, Value)? {
        let keys = keys.sorted()
        guard !keys.isEmpty else { return nil }
        let key = keys[draw(keys.count)]
        return self[key].map { (key, $0) }
    }
}
