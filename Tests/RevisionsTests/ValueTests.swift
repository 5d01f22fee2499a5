import Revisions
import Testing

/// Counts how often it is asked for values.
private final class CountingTable: RevisionTable {
    typealias Failure = Never

    private var table = MemoryRevisionTable()
    private(set) var valuesAsked = 0

    func state(of key: [UInt8], at revision: Int64?, withValue: Bool) -> KeyValue? {
        if withValue { valuesAsked += 1 }
        return table.state(of: key, at: revision, withValue: withValue)
    }

    func states(in range: KeyRange, at revision: Int64?, limit: RangeLimit, withValues: Bool) -> [KeyValue] {
        if withValues { valuesAsked += 1 }
        return table.states(in: range, at: revision, limit: limit, withValues: withValues)
    }

    func count(in range: KeyRange, at revision: Int64?) -> Int64 { table.count(in: range, at: revision) }
    func put(_ state: KeyValue, over old: KeyValue?) { table.put(state, over: old) }
    func delete(_ old: KeyValue, at revision: Int64) { table.delete(old, at: revision) }
    func compact(to revision: Int64) { table.compact(to: revision) }
    func seconds(ofLease id: Int64) -> Int64? { table.seconds(ofLease: id) }
    func keys(ofLease id: Int64) -> [[UInt8]] { table.keys(ofLease: id) }
    func grant(lease id: Int64, seconds: Int64) { table.grant(lease: id, seconds: seconds) }
    func end(lease id: Int64) { table.end(lease: id) }
    func record(_: LeaseCheckpoint) {}
}

@Suite("Values are read only for those who need them")
struct ValueTests {
    static let ranges = [KeyRange("k1"), KeyRange(prefix: "k")]

    private func asksForValues(_ operation: Operation) throws -> Bool {
        var store = RevisionStore(table: CountingTable())
        for key in ["k1", "k2", "k3", "k1"] { _ = store.apply(.operation(.put(key, "value"))) }
        _ = try store.read(operation).get()
        _ = try store.apply(.operation(operation)).outcome.get()
        return store.table.valuesAsked > 0
    }

    @Test("Not for a count or for keys only, with a limit, an order, bounds, or in the past", arguments: ranges)
    func listings(range: KeyRange) throws {
        var requests = [RangeRequest](repeating: RangeRequest(range), count: 6)
        requests[1].limit = 1
        requests[2].order = .descending
        requests[3].target = .version
        requests[4].minModified = 3
        requests[5].revision = 3
        for request in requests {
            var (count, keys) = (request, request)
            count.isCountOnly = true
            keys.isKeysOnly = true
            let asked = try [request, count, keys].map { (one: RangeRequest) in try asksForValues(.range(one)) }
            #expect(asked == [true, false, false], "\(request)")
        }
    }

    @Test("Not for a compare of versions, revisions or leases", arguments: ranges)
    func compares(range: KeyRange) throws {
        let subjects: [Compare.Subject] = [.version(1), .created(2), .modified(5), .lease(0), .value([])]
        let asked = try subjects.map { try asksForValues(.txn(Txn(compares: [Compare(range, .equal, $0)]))) }
        #expect(asked == [false, false, false, false, true])
    }
}
