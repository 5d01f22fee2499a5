import MVCC
import Testing

@Suite("LeaseMap")
struct LeaseMapTests {
    @Test(arguments: [1, -1, 7919] as [Int64])
    func agreesWithDictionaryWhileItGrowsAndShrinks(stride: Int64) {
        var map = LeaseMap<Int>()
        var model = [Int64: Int]()
        let ids = (0..<2000).map { Int64($0) * stride % 2003 - 500 } + [.min, .max]
        for round in 0..<6 {
            let copy = map
            let copied = model
            for (offset, id) in ids.enumerated() {
                // Even rounds add, and odd ones remove a long run and every other one of the rest. The last removes
                // all.
                let value: Int? = round % 2 == 0 ? round : round == 5 || offset < 1200 || offset % 2 == 0 ? nil : -round
                map[id] = value
                model[id] = value
            }
            #expect(ids.allSatisfy { map[$0] == model[$0] && copy[$0] == copied[$0] })
            #expect(map.count == model.count && map.elements.map(\.id) == model.keys.sorted())
        }
        #expect(map.isEmpty)
    }
}
