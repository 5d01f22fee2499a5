import Auth
import Codec
import Raft
import Testing

@testable import ReplicaCore

@Suite("Early commits and the reads and entries around them")
struct EarlyCommitTests {
    private var cluster = Cluster(3)
    private let leader: Int
    private var followers: [Int] { [(leader + 1) % 3, (leader + 2) % 3] }

    init() {
        leader = cluster.elect()
        cluster.run { $0.network.isEmpty }
    }

    /// Lets only the leader sync the entry. Returns whether it announces it.
    private mutating func announces(_ payload: EntryPayload) -> Bool {
        cluster.handle(leader, .proposed([payload]))
        cluster.persist(leader)
        return cluster.network.contains {
            if case .message(.raft(let message, _)) = $0, case .announcement = message.body { true } else { false }
        }
    }

    private mutating func deliverAll() { while !cluster.network.isEmpty { cluster.deliver(0) } }

    @Test(arguments: [EntryKind.keys, .mvcc, .v2Auth, .v3Auth])
    mutating func onlyChangesOfKeysAndLeasesAreAnnounced(kind: EntryKind) {
        let isAnnounced = announces(EntryPayload(kind: kind, request: 1))
        #expect(isAnnounced == (kind == .keys || kind == .mvcc))
    }

    @Test mutating func largeEntryIsNotAnnounced() {
        let isAnnounced = announces(Cluster.set(1, value: Array(repeating: 0, count: 100_000)))
        #expect(!isAnnounced)
    }

    @Test mutating func readsGoOnWhenBothFollowersStopSyncingAtOnce() {
        let isAnnounced = announces(Cluster.set(1))
        #expect(isAnnounced)
        for slot in 0..<3 { cluster.handle(slot, .readRequested(7)) }
        deliverAll()
        #expect(cluster.members.allSatisfy { $0.released.isEmpty })
        for _ in 0..<100 {
            cluster.passTime()
            deliverAll()
        }
        #expect(cluster.members.allSatisfy { $0.released.count == 1 && $0.history.isEmpty })
    }

    @Test mutating func readEndsAlthoughANewLeaderHasReplacedTheEntryAtItsIndex() {
        let areAnnounced = (1...5).map { announces(Cluster.set($0)) }
        #expect(!areAnnounced.contains(false))
        cluster.network = []
        let reader = followers[0]
        cluster.handle(reader, .readRequested(7))
        deliverAll()
        #expect(cluster.members[reader].released.isEmpty)
        cluster.crash(leader)
        let isReleased = cluster.run { !$0.members[reader].released.isEmpty }
        #expect(isReleased && cluster.members[reader].history.isEmpty)
    }
}
