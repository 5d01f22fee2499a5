import MVCC
import Testing

@Suite("MVCC store")
struct StoreTests {
    private var store = MemoryStore()

    @Test("An empty store is at revision 1; each change advances it, reads and no-op deletions do not")
    mutating func revisionAdvancesOnlyOnChange() {
        #expect(store.current == 1)
        store.run(.put("a", "1"))
        #expect(store.current == 2)
        store.run(.put("a", "2"))
        #expect(store.run(.delete("b")) == .success(.deleted(count: 0, previous: [])))
        #expect(store.run(.txn(Txn())) == .success(.txn(succeeded: true, [])))
        #expect(store.run(.txn(Txn(failure: [.put("b")]))) == .success(.txn(succeeded: true, [])))
        #expect(store.current == 3)
        #expect(
            store.find(KeyRange("a"))?.keyValues == [
                KeyValue(key: bytes("a"), value: bytes("2"), created: 2, modified: 3, version: 2)
            ])
        store.run(.delete("a"))
        store.run(.put("a", "3"))
        #expect(
            store.find(KeyRange("a"))?.keyValues == [
                KeyValue(key: bytes("a"), value: bytes("3"), created: 5, modified: 5, version: 1)
            ])
    }

    @Test("Events report changes, with the previous state on request")
    mutating func eventsIncludePreviousStateOnRequest() {
        store.run(.put("a", "1"))
        store.run(.put("b", "1"))
        let old = Array(store.find(KeyRange("a", to: "z"))?.keyValues ?? [])
        var copy = store
        let plain = copy.apply(.operation(.delete("a", to: "z")))
        let full = store.apply(.operation(.delete("a", to: "z")), wantsPrevious: true)
        let states = [KeyValue(key: bytes("a"), modified: 4), KeyValue(key: bytes("b"), modified: 4)]
        #expect(plain.events == states.map { MVCCEvent($0, isDeletion: true) })
        #expect(full.events == zip(states, old).map { MVCCEvent($0, isDeletion: true, previous: $1) })
        #expect(full.outcome == .success(.operation(.deleted(count: 2, previous: []))))
    }

    @Test("A put can keep the value or lease of an existing key")
    mutating func putCanKeepValueOrLeaseOfExistingKey() {
        _ = store.apply(.grant(lease: 7, seconds: 60))
        store.run(.put("a", "1", lease: 7))
        var request = PutRequest(key: bytes("a"), value: [])
        request.keepsValue = true
        request.keepsLease = true
        #expect(store.run(.put(request)) == .success(.put(previous: nil)))
        #expect(
            store.find(KeyRange("a"))?.keyValues == [
                KeyValue(key: bytes("a"), value: bytes("1"), created: 2, modified: 3, version: 2, lease: 7)
            ])
        request.keepsLease = false
        request.wantsPrevious = true
        let old = store.find(KeyRange("a"))?.keyValues.first
        #expect(store.run(.put(request)) == .success(.put(previous: old)))
        #expect(store.table.keys(ofLease: 7).isEmpty)
        request.key = bytes("b")
        #expect(store.run(.put(request)) == .failure(.keyNotFound))
        #expect(store.run(.put("b", lease: 8)) == .failure(.leaseNotFound))
        #expect(store.current == 4)
    }

    @Test("History is readable from the compaction revision on")
    mutating func historyIsReadableFromCompactionRevision() {
        for value in ["1", "2", "3"] { store.run(.put("a", value)) }
        store.run(.delete("a"))
        let range = KeyRange(prefix: "a")
        #expect(
            (1...5).map { revision in store.list(range) { $0.revision = revision } } == [
                [], ["a=1"], ["a=2"], ["a=3"], [],
            ])
        #expect(store.read(.range(range) { $0.revision = 6 }) == .failure(.futureRevision))
        #expect(store.apply(.compact(revision: 6)).outcome == .failure(.futureRevision))
        #expect(store.apply(.compact(revision: 0)).outcome == .failure(.compacted))
        #expect(store.apply(.compact(revision: 3)).outcome == .success(.compacted))
        #expect(store.apply(.compact(revision: 3)).outcome == .failure(.compacted))
        #expect(store.read(.range(range) { $0.revision = 2 }) == .failure(.compacted))
        #expect(store.list(range) { $0.revision = 3 } == ["a=2"])
        #expect(store.list(range) { $0.revision = -1 } == [])
        #expect(store.current == 5)
        // A tombstone at the compaction revision can still be watched; the next compaction removes it.
        #expect(store.apply(.compact(revision: 5)).outcome == .success(.compacted))
        let deletion = MVCCEvent(KeyValue(key: bytes("a"), modified: 5), isDeletion: true)
        #expect(store.table.changes(from: 5, upTo: 5, in: range, wantsPrevious: true) == [deletion])
        store.run(.put("b"))
        _ = store.apply(.compact(revision: 6))
        #expect(store.table.retainedChangeCount == 1)
    }

    @Test("A range applies order, limit and filters, and counts all its keys")
    mutating func rangeAppliesOrderLimitAndFilters() {
        for (key, value) in [("s/b", "m"), ("s/a", "z"), ("s/c", "a"), ("s/a", "y"), ("s/a", "k"), ("s/c", "b")] {
            store.run(.put(key, value))
        }
        let range = KeyRange(prefix: "s/")
        func order(_ target: RangeRequest.Target, _ order: RangeRequest.Order, limit: Int64 = 0) -> String? {
            store.find(range) {
                $0.target = target
                $0.order = order
                $0.limit = limit
                $0.isKeysOnly = true
            }?.keyValues.map { String(decoding: $0.key.suffix(1), as: UTF8.self) }.joined()
        }
        #expect(
            order(.key, .none) == "abc" && order(.key, .descending) == "cba"
                && order(.key, .descending, limit: 1) == "c")
        #expect(order(.version, .none) == "bca" && order(.version, .descending) == "acb")
        #expect(order(.created, .ascending) == "bac" && order(.created, .descending, limit: 2) == "ca")
        #expect(order(.modified, .ascending) == "bac")
        #expect(order(.value, .ascending) == "cab" && order(.value, .descending, limit: 1) == "b")

        let limited = store.find(range) { $0.limit = 2 }
        #expect(
            limited?.count == 3 && limited?.hasMore == true
                && limited?.keyValues.map(\.value) == [bytes("k"), bytes("m")])
        let bounded = store.find(range) {
            $0.minModified = 6
            $0.limit = 1
        }
        #expect(bounded?.count == 3 && bounded?.hasMore == true && bounded?.keyValues.map(\.value) == [bytes("k")])
        #expect(store.list(range) { $0.maxCreated = 2 } == ["s/b=m"])
        let counted = store.find(range) {
            $0.isCountOnly = true
            $0.limit = 1
        }
        #expect(counted?.count == 3 && counted?.hasMore == false && counted?.keyValues == [])
        #expect(
            store.find(KeyRange("s/b", to: "s/b")) == RangeResult()
                && store.find(KeyRange("s/c", to: "s/a")) == RangeResult())
        #expect(store.find(KeyRange("s/b", to: "\0"))?.count == 2)
    }

    @Test("Revoking leases deletes their keys at one revision per lease")
    mutating func revokeDeletesKeysAtOneRevisionPerLease() {
        for lease in [3, 2, 1] as [Int64] {
            #expect(
                store.apply(.grant(lease: lease, seconds: 60)).outcome == .success(.granted(lease: lease, seconds: 60)))
        }
        #expect(store.apply(.grant(lease: 1, seconds: 10)).outcome == .failure(.leaseExists))
        for key in ["c", "a", "b"] { store.run(.put(key, lease: 1)) }
        store.run(.put("d", lease: 2))
        store.run(.put("b"))
        let ended = store.apply(.revoke(leases: [1, 3, 9, 2], isExpiry: true))
        #expect(ended.outcome == .success(.revoked(leases: [1, 3, 2])))
        #expect(
            ended.events.map { [$0.state.key, bytes("\($0.state.modified)")] }
                == [["a", "7"], ["c", "7"], ["d", "8"]].map { $0.map(bytes) })
        #expect(store.current == 8 && store.table.leases.isEmpty)
        #expect(store.apply(.revoke(leases: [1], isExpiry: false)).outcome == .failure(.leaseNotFound))
    }
}
