import MVCC
import TestSupport
import Testing

@Suite("Counts of paginated ranges during write transactions")
struct PageCountTests {
    private let directory: TemporaryDirectory

    init() throws { directory = try TemporaryDirectory() }

    private func key(_ number: Int) -> [UInt8] { [1, UInt8(number >> 8), UInt8(number & 0xff)] }

    private func put(_ number: Int) -> Operation { .put(PutRequest(key: key(number), value: [1])) }

    /// The request for the page after `last`, as a client sends it.
    private func page(after last: [UInt8]? = nil, limit: Int, revision: Int64 = 0) -> RangeRequest {
        var request = RangeRequest(KeyRange(last.map { $0 + [0] } ?? [1], .before([2])))
        request.limit = Int64(limit)
        request.revision = revision
        return request
    }

    @Test func rangeInsideTransactionLeavesNoStaleCount() throws {
        let store = try MVCCFixture(directory.file("tree.db"))
        try store.apply(.operation(.txn(Txn(success: (0..<10).map(put)))))
        let ranges: [Operation] = [.range(page(limit: 5)), .range(page(limit: 1, revision: 2))]
        try store.apply(.operation(.txn(Txn(success: [put(10)] + ranges + (11..<20).map(put)))))
        let rest = page(after: key(4), limit: 8)
        #expect(try store.read(rest) == store.model.read(.range(rest)))
        try store.fixture.close()
    }

    /// Seed 1 has enough keys for the range count index. The others have few, so that pages often coincide.
    @Test(arguments: Soak.seeds(2, soak: 8))
    func randomPagesAndCountsAgreeWithModel(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let keys = seed == 1 ? 2400 : 16
        let store = try MVCCFixture(directory.file("tree.db"))
        try store.apply(.operation(.txn(Txn(success: (0..<keys).filter { $0 % 4 != 0 }.map(put)))))
        func revision() -> Int64 { random.chance(50) ? 0 : max(1, store.model.current - Int64(random.below(3))) }
        func range() -> Operation {
            let last = random.chance(70) ? nil : key(random.below(6))
            var request = page(after: last, limit: random.below(4), revision: revision())
            request.isCountOnly = random.chance(20)
            return .range(request)
        }
        for _ in 0..<(seed == 1 ? 25 : 150) {
            var operations: [Operation] = []
            for slot in 0..<random.below(8) {
                // A transaction writes no key twice.
                let number = random.below(keys / 8) * 8 + slot
                if random.chance(50) { operations.append(range()) }
                operations.append(random.chance(60) ? put(number) : .delete(DeleteRequest(KeyRange(key(number)))))
                if random.chance(50) { operations.append(range()) }
            }
            // Occasionally the whole transaction is rejected.
            if random.chance(10) { operations.append(.range(page(limit: 1, revision: .max))) }
            try store.apply(.operation(.txn(Txn(success: operations))))
            switch random.below(12) {
            case 0: store.fixture.freeze()
            case 1: try store.fixture.write()
            case 2: try store.fixture.finishWriting()
            case 3: try store.apply(.compact(revision: store.model.current - 1))
            case 4: _ = try store.fixture.store.compactStep(maxChanges: 50)
            default: break
            }
            for last in 0..<6 {
                let request = page(after: key(last), limit: 1 + random.below(3), revision: revision())
                #expect(try store.read(request) == store.model.read(.range(request)), "\(request)")
            }
        }
        try store.fixture.close()
    }
}
