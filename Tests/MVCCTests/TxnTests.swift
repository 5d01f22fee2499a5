import MVCC
import Testing

@Suite("Transactions")
struct TxnTests {
    private var store = MemoryStore()

    private static func compare(_ key: String, _ relation: Compare.Relation, _ subject: Compare.Subject) -> Compare {
        Compare(KeyRange(key), relation, subject)
    }

    private func holds(_ compare: Compare) -> Bool {
        store.read(.txn(Txn(compares: [compare]))) == .success(.txn(succeeded: true, []))
    }

    @Test("All changes share one revision, and later operations see earlier ones")
    mutating func changesShareOneRevisionAndAreVisibleInOrder() {
        store.run(.put("b", "old"))
        let result = store.run(
            .txn(Txn(success: [.put("a", "1"), .range(KeyRange(prefix: "a")), .delete("b"), .range(KeyRange("b"))])))
        var found = RangeResult()
        found.keyValues = [KeyValue(key: bytes("a"), value: bytes("1"), created: 3, modified: 3, version: 1)]
        found.count = 1
        #expect(
            result
                == .success(
                    .txn(
                        succeeded: true,
                        [.put(previous: nil), .range(found), .deleted(count: 1, previous: []), .range(RangeResult())])))
        #expect(store.current == 3)
        let past = store.run(.txn(Txn(success: [.put("b"), .range(KeyRange("b")) { $0.revision = 3 }])))
        #expect(past == .success(.txn(succeeded: true, [.put(previous: nil), .range(RangeResult())])))
    }

    @Test("A missing key or an empty range compares as all zeros and has no value")
    mutating func missingKeyComparesAsZeroWithoutValue() {
        for subject in [.version(0), .created(0), .modified(0), .lease(0)] as [Compare.Subject] {
            #expect(holds(Self.compare("a", .equal, subject)))
            #expect(
                holds(Compare(KeyRange(prefix: "a"), .equal, subject))
                    && holds(Compare(KeyRange("b", to: "a"), .equal, subject)))
            #expect(!holds(Self.compare("a", .notEqual, subject)))
        }
        for relation in [.equal, .greater, .less, .notEqual] as [Compare.Relation] {
            #expect(!holds(Self.compare("a", relation, .value([]))))
        }
        store.run(.put("a", "m"))
        #expect(
            holds(Self.compare("a", .greater, .value(bytes("l"))))
                && holds(Self.compare("a", .less, .value(bytes("ma")))))
        #expect(holds(Self.compare("a", .greater, .modified(1))) && !holds(Self.compare("a", .less, .version(1))))
        store.run(.put("ab", "n"))
        #expect(
            holds(Compare(KeyRange(prefix: "a"), .greater, .value(bytes("l"))))
                && !holds(Compare(KeyRange(prefix: "a"), .equal, .value(bytes("m")))))
    }

    @Test("Nested transactions compare against the state before the outer one")
    mutating func nestedComparesSeeStateBeforeOuterTxn() {
        let inner = Txn(
            compares: [Self.compare("n", .equal, .version(1))], success: [.put("m", "then")],
            failure: [.put("m", "else")])
        store.run(.txn(Txn(success: [.put("n"), .txn(inner), .txn(Txn(success: [.txn(inner)]))])))
        #expect(store.list(KeyRange("m")) == ["m=else"])
        store.run(.txn(Txn(success: [.delete("n"), .txn(inner)])))
        #expect(store.list(KeyRange("m")) == ["m=then"])
    }

    @Test(
        "An invalid operation anywhere in the chosen branch rejects the whole transaction",
        arguments: [
            (.put("b", lease: 9), .leaseNotFound), (.range(KeyRange("b")) { $0.revision = 4 }, .futureRevision),
            (.range(KeyRange("b")) { $0.revision = 1 }, .compacted),
            (.txn(Txn(success: [.put("b", lease: 9)])), .leaseNotFound),
        ] as [(Operation, MVCCError)])
    mutating func invalidOperationInChosenBranchChangesNothing(bad: Operation, error: MVCCError) {
        store.run(.put("a", "1"))
        store.run(.put("a", "2"))
        _ = store.apply(.compact(revision: 2))
        let before = store.table
        #expect(store.run(.txn(Txn(success: [.put("a", "3"), bad]))) == .failure(error))
        #expect(store.table == before && store.current == 3)
        #expect(
            store.run(.txn(Txn(success: [.put("a", "3")], failure: [bad])))
                == .success(.txn(succeeded: true, [.put(previous: nil)])))
    }

    @Test("Without a waiting client, ranges are skipped and the changes are the same")
    func skippingRangesDoesNotAffectWrites() {
        var awaited = MemoryStore()
        var other = MemoryStore()
        let txn = Operation.txn(
            Txn(success: [.range(KeyRange("a")), .put("a", "1"), .range(KeyRange("a")), .delete("b")]))
        let withRanges = awaited.apply(.operation(txn))
        let withoutRanges = other.apply(.operation(txn), wantsRanges: false)
        #expect(
            awaited.table == other.table && awaited.current == other.current
                && withRanges.events == withoutRanges.events)
        guard case .success(.operation(.txn(true, let found))) = withRanges.outcome,
            case .success(.operation(.txn(true, let none))) = withoutRanges.outcome
        else {
            Issue.record("\(withRanges) \(withoutRanges)")
            return
        }
        #expect(found[2] != none[2] && found[1] == none[1] && found[3] == none[3] && none[2] == .range(RangeResult()))
    }
}
