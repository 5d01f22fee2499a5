import Codec
import Raft
import Testing
import V2Store

@testable import ReplicaCore

@Suite("v2 read cache")
struct ReadCacheTests {
    @Test("A write with a TTL evicts its file, because the event's expiration is not on the TTL clock")
    func writeWithTTLEvictsFile() {
        var cache = ReadCache(maxBytes: 1 << 20)
        cache.insert(TreeNode(isDirectory: false, created: 1, modified: 1), at: "/k")
        let stored = TreeNode(isDirectory: false, created: 2, modified: 2, expiration: 9000)
        var event = Event(.set, index: 2, path: "/k", node: stored, previous: nil, time: 0)
        event.convertExpirations(ttlClockOffset: 3600)
        cache.apply(
            AppliedBatch(
                upTo: LogPosition(index: 2, term: 1), newestTime: 0, keysIndex: 2, nanoseconds: 0,
                results: [AppliedRequest(EntryPayload(kind: .keys), operation: .set, outcome: .event(event))],
                earliestExpiration: nil, revisions: (1, 0), members: nil, authStores: nil))
        let cached = cache.lookUp("/k", recursive: false)
        #expect(cached == nil)
    }
}
