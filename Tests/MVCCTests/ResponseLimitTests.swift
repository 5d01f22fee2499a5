import MVCC
import TestDoubles
import Testing

@Suite("Response size limits")
struct ResponseLimitTests {
    private static let all = KeyRange([], .open)
    private var store = MVCCStore(table: MemoryMVCCTable())

    init() {
        for key: UInt8 in 1...10 {
            _ = store.apply(.operation(.put(PutRequest(key: [key], value: [UInt8](repeating: key, count: 1000)))))
        }
    }

    private static var reads: [Operation] {
        var byVersion = RangeRequest(all)
        var byValue = RangeRequest(all)
        byVersion.target = .version
        byVersion.limit = 9
        byValue.target = .value
        let single = Operation.txn(Txn(success: Array(repeating: .range(RangeRequest(KeyRange([1]))), count: 3)))
        return [
            .range(RangeRequest(all)), .range(byVersion), .range(byValue),
            .txn(Txn(success: [single, single, single])),
        ]
    }

    @Test func oversizedResponseDoesNotAffectWrites() {
        var delete = DeleteRequest(Self.all)
        delete.wantsPrevious = true
        let puts = (1...10).map { (key: UInt8) -> Operation in
            var put = PutRequest(key: [key], value: [])
            put.wantsPrevious = true
            put.keepsValue = true
            return .put(put)
        }
        for operations in Self.reads.map({ [$0, puts[0]] }) + [[.delete(delete)], puts] {
            let command = MVCCCommand.operation(.txn(Txn(success: operations)))
            var limited = store
            var unlimited = store
            let dropped = limited.apply(command, maxResponseBytes: 5000)
            let complete = unlimited.apply(command)
            #expect(dropped.outcome == .success(.responseTooLarge) && complete.outcome != dropped.outcome)
            #expect(
                dropped.events == complete.events && limited.table == unlimited.table
                    && limited.current == unlimited.current)
        }
    }

    @Test func eventsBeyondTheLimitLackPreviousValues() {
        let puts = (1...10).map { (key: UInt8) in Operation.put(PutRequest(key: [key], value: [])) }
        let deletes = (1...10).map { (key: UInt8) in Operation.delete(DeleteRequest(KeyRange([key]))) }
        for operations in [puts, deletes] {
            var store = store
            let events = store.apply(
                .operation(.txn(Txn(success: operations))), wantsPrevious: true, maxResponseBytes: 2500
            )
            .events
            #expect(events.map(\.lacksPrevious) == (1...10).map { $0 > 3 })
        }
    }

    @Test func transactionThatKeepsTooMuchChangesNothing() {
        let puts = (1...2).map { (key: UInt8) -> Operation in
            var put = PutRequest(key: [key], value: [])
            put.keepsValue = true
            return .txn(Txn(success: [.put(put)]))
        }
        var limited = store
        limited.maxKeptBytes = 999
        #expect(limited.run(.txn(Txn(success: puts))) == .failure(.tooLarge))
        #expect(limited.table == store.table)
        #expect(limited.run(puts[0]) == .success(.txn(succeeded: true, [.put(previous: nil)])))
    }

    @Test func compareSeesKeysBeyondFirstChunk() {
        var store = MVCCStore(table: MemoryMVCCTable())
        let large = [UInt8](repeating: 1, count: 2 << 20)
        for key: UInt8 in 1...4 { _ = store.apply(.operation(.put(PutRequest(key: [key], value: large)))) }
        let compare = Operation.txn(Txn(compares: [Compare(Self.all, .greater, .value([1]))]))
        #expect(store.read(compare) == .success(.txn(succeeded: true, [])))
        _ = store.apply(.operation(.put(PutRequest(key: [5], value: [0]))))
        #expect(store.read(compare) == .success(.txn(succeeded: false, [])))
    }
}
