import TestDoubles
import Testing

@testable import MVCC

/// A table that counts the reads that load values.
private final class CountingTable: MVCCTable {
    typealias Failure = Never

    private var table = MemoryMVCCTable()
    private(set) var valueReads = 0
    private(set) var scannedKeys = 0
    private(set) var counts = 0

    func state(of key: [UInt8], at revision: Int64?, withValue: Bool) -> KeyValue? {
        if withValue { valueReads += 1 }
        return table.state(of: key, at: revision, withValue: withValue)
    }

    func scan(
        _ range: KeyRange, at revision: Int64?, isDescending: Bool, withValues: Bool, _ body: (BorrowedKeyValue) -> Bool
    )
        -> KeyRange?
    {
        if withValues { valueReads += 1 }
        return table.scan(range, at: revision, isDescending: isDescending, withValues: withValues) {
            scannedKeys += 1
            return body($0)
        }
    }

    func countSome(in range: KeyRange, at revision: Int64?) -> (count: Int64, rest: [KeyRange]) {
        counts += 1
        return table.countSome(in: range, at: revision)
    }
    func put(_ state: KeyValue, over old: KeyValue?) { table.put(state, over: old) }
    func delete(_ old: KeyValue, at revision: Int64) { table.delete(old, at: revision) }
    func compact(to revision: Int64) { table.compact(to: revision) }
    func grantedTTL(ofLease id: Int64) -> Int64? { table.grantedTTL(ofLease: id) }
    func keys(ofLease id: Int64) -> [[UInt8]] { table.keys(ofLease: id) }
    func grant(lease id: Int64, seconds: Int64) { table.grant(lease: id, seconds: seconds) }
    func remove(lease id: Int64) { table.remove(lease: id) }
    func recordCheckpoint(_: LeaseCheckpoint) {}
}

@Suite("Values are loaded only when needed")
struct ValueTests {
    static let ranges = [KeyRange("k1"), KeyRange(prefix: "k")]

    private func loadsValues(_ operation: Operation) throws -> Bool {
        var store = MVCCStore(table: CountingTable())
        for key in ["k1", "k2", "k3", "k1"] { _ = store.apply(.operation(.put(key, "value"))) }
        _ = try store.read(operation).get()
        _ = try store.apply(.operation(operation)).outcome.get()
        return store.table.valueReads > 0
    }

    @Test("Only a range with a limit is counted apart from its listing", arguments: [0, 2])
    func onlyLimitedRangeIsCounted(limit: Int64) throws {
        var store = MVCCStore(table: CountingTable())
        for key in ["k1", "k2", "k3"] { _ = store.apply(.operation(.put(key, "value"))) }
        var request = RangeRequest(KeyRange(prefix: "k"))
        request.limit = limit
        var cursor = RangeCursor(request, at: nil)
        var last = RangeResult()
        while !cursor.isFinished {
            var page = RangeLimit(keys: 1)
            last = cursor.advance(store.table, &page)
        }
        #expect(last.count == 3 && last.hasMore == (limit > 0))
        #expect((store.table.counts > 0) == (limit > 0))
    }

    @Test func lastKeyIsFoundWithoutAScan() throws {
        var store = MVCCStore(table: CountingTable())
        for key in ["k1", "k2", "k3"] { _ = store.apply(.operation(.put(key, "value"))) }
        var request = RangeRequest(KeyRange(prefix: "k"))
        request.order = .descending
        request.limit = 1
        _ = try store.read(.range(request)).get()
        #expect(store.table.scannedKeys == 1)
    }

    @Test(
        "Count-only and keys-only ranges load no values, even with a limit, order, filter or past revision",
        arguments: ranges)
    func countAndKeysOnlyRangesLoadNoValues(range: KeyRange) throws {
        var requests = [RangeRequest](repeating: RangeRequest(range), count: 6)
        requests[1].limit = 1
        requests[2].order = .descending
        requests[3].target = .version
        requests[4].minModified = 3
        requests[5].revision = 3
        for request in requests {
            var count = request
            var keys = request
            count.isCountOnly = true
            keys.isKeysOnly = true
            let loaded = try [request, count, keys].map { (one: RangeRequest) in try loadsValues(.range(one)) }
            #expect(loaded == [true, false, false], "\(request)")
        }
    }

    @Test("Compares of versions, revisions or leases load no values", arguments: ranges)
    func onlyValueComparesLoadValues(range: KeyRange) throws {
        let subjects: [Compare.Subject] = [.version(1), .created(2), .modified(5), .lease(0), .value([])]
        let loaded = try subjects.map { try loadsValues(.txn(Txn(compares: [Compare(range, .equal, $0)]))) }
        #expect(loaded == [false, false, false, false, true])
    }
}
