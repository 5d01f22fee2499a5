import Codec
import Raft
import Testing
import V2Store

@testable import ReplicaCore

@Suite("The route of an entry to the apply thread")
struct CommitPipelineTests {
    private let host = FakeHost()

    /// Reports persist requests as durable until there are no more.
    private func completePersists(_ replica: Replica) {
        while !host.persisted.isEmpty {
            replica.receive([.persisted(host.persisted.removeFirst().ticket, requests: 1, bytes: 0)])
        }
    }

    @Test("A single voter dispatches an entry only after the log thread has reported it as durable")
    func singleVoterDispatchesOnlyDurableEntries() {
        let replica = host.makeReplica(voters: 1)
        replica.start {}
        completePersists(replica)
        _ = replica.writes.propose(Command(.set, "/k"), client: []) { _ in }
        while !host.endOfTick.isEmpty { host.endOfTick.removeFirst()() }
        #expect(host.persisted.flatMap(\.entries).map(\.index) == [2])
        #expect(host.applied.map(\.index) == [1] && host.commitIndex == 1)
        completePersists(replica)
        #expect(host.applied.map(\.index) == [1, 2] && host.commitIndex == 2 && host.logReads.isEmpty)
    }

    @Test("Entries from before a restart return from the log to the loop, which dispatches them")
    func uncachedEntriesAreReadAndThenDispatched() {
        let replica = host.makeReplica(voters: 1, entries: 3)
        replica.start {}
        completePersists(replica)
        #expect(host.logReads == [1...4] && host.applied.isEmpty)
        replica.receive([.entriesRead((1...3).map { LogEntry(index: Index($0), term: 1, payload: .empty) })])
        #expect(host.applied.map(\.index) == [1, 2, 3] && host.commitIndex == 4)
    }

    @Test("A replica is freed after it has stopped")
    func stoppedReplicaIsFreed() {
        weak var context: ReplicaContext?
        do {
            let replica = host.makeReplica(voters: 3)
            context = replica.context
            replica.start {}
            replica.leases.keepAlive(lease: 1) { _ in }
            #expect(replica.stop())
            // A pending timer may hold the replica, but must not start another.
            for _ in host.timers.indices { host.timers.removeFirst()() }
        }
        #expect(context == nil)
    }
}
