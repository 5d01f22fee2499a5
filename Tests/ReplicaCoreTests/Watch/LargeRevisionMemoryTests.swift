import MVCC
import Testing

@testable import ReplicaCore

@Suite("Large revisions and the clients' memory")
struct LargeRevisionMemoryTests {
    @Test func noPieceIsReadUntilMemoryIsAvailable() throws {
        let host = FakeHost()
        let replica = host.makeReplica(voters: 3)
        defer { withExtendedLifetime(replica) {} }
        let watches = replica.v3Watches
        watches.add(MVCCWatch(id: 1, range: KeyRange([1])), to: watches.open(DiscardingSink()))
        let (query, cursor) = (try #require(host.historyQueries.first), HistoryCursor(revision: 2, change: 1))
        let isExhausted = Shared(true)
        watches.isClientMemoryExhausted = { isExhausted.value }
        host.timers = []
        func fireTimer() throws {
            try #require(!host.timers.isEmpty)
            host.timers.removeLast()()
        }

        watches.handleHistory(query, [], next: 2, rest: cursor)
        try fireTimer()
        #expect(host.historyQueries.count == 1)

        isExhausted.change { $0 = false }
        try fireTimer()
        #expect(host.historyQueries.map(\.cursor?.change) == [nil, 1] && host.timers.isEmpty)
    }
}
