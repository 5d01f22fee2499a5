import Codec
import MVCC
import Raft
import Simulation
import TestDoubles
import Testing
import V2Store

@Suite("The checkers of watches and leases")
struct WatchAndLeaseCheckerTests {
    private var model = MVCCAgreement()
    /// Three puts of one key, at revisions 2 to 4.
    private var events: [MVCCEvent] = []
    private let all = KeyRange([], .open)

    init() throws {
        var store = MVCCStore(table: MemoryMVCCTable())
        for index: UInt64 in 1...3 {
            let command = MVCCCommand.operation(.put(PutRequest(key: [1], value: [UInt8(index)])))
            let applied = store.apply(command, wantsPrevious: true)
            let entry = LogEntry(
                index: Index(index), term: 1, payload: MVCCCodec.encode(command, time: 1, client: [], request: index))
            let outcome = AppliedOutcome.mvcc(applied.outcome, events: applied.events, revision: store.current)
            try model.applied(entry, outcome, withPrevious: true, by: MemberID(1))
            events += applied.events
        }
    }

    private func violated(_ body: () throws -> Void) -> String? {
        do { try body() } catch { return (error as? Violation)?.property }
        return nil
    }

    @Test("A watch must get each event once, in order and unchanged")
    func wrongEventsAreDetected() {
        func receive(_ batches: [MVCCEvent]...) -> String? {
            var cursor = WatchCursor(all, since: 2, previous: true)
            return violated { for batch in batches { try cursor.received(batch, model) } }
        }
        #expect(receive([events[0]], [events[1], events[2]]) == nil)
        #expect(receive([events[0]], [events[2]]) == "no watch gap")
        #expect(receive([events[0]], [events[0]]) == "no watch duplicate")
        #expect(receive([events[0], events[0]]) == "no watch duplicate")
        #expect(receive([events[1], events[0]]) == "watch order")
        #expect(receive([events[0], MVCCEvent(events[1].state)]) == "watch contents")
    }

    @Test("A progress notification must not skip events, go back or lie in the future, and a compaction must be real")
    func falseNotificationsAreDetected() {
        func progress(from since: Int64, to revision: Int64) -> String? {
            var cursor = WatchCursor(all, since: since)
            return violated { try cursor.progressed(to: revision, model) }
        }
        #expect(progress(from: 5, to: 4) == nil)
        #expect(progress(from: 4, to: 4) == "watch progress")
        #expect(progress(from: 5, to: 3) == "watch progress")
        #expect(progress(from: 5, to: 5) == "watch progress")
        #expect(violated { try WatchCursor(all, since: 2).cancelled(compacted: 3, model) } == "watch compaction")
        #expect(WatchCursor(all, since: 5).isCurrent(model) && !WatchCursor(all, since: 4).isCurrent(model))
    }

    @Test("A v2 watch must get the first event that it has not seen")
    func wrongV2EventsAreDetected() {
        func event(_ index: UInt64, _ action: Event.Action = .set) -> Event {
            let node = TreeNode(isDirectory: false, created: index, modified: index)
            return Event(action, index: index, path: TreePath("/k"), node: node, previous: nil, time: 0)
        }
        var history = V2WatchEvents()
        for index: UInt64 in [4, 6] { history.applied(event(index)) }
        #expect(violated { try history.check(event(6), of: .root, next: 5) } == nil)
        #expect(violated { try history.check(event(6), of: .root, next: 4) } == "no v2 watch gap")
        #expect(violated { try history.check(event(4), of: .root, next: 5) } == "no v2 watch duplicate")
        #expect(violated { try history.check(event(6, .delete), of: .root, next: 5) } == "v2 watch contents")
    }

    @Test(
        "A lease lasts for its TTL on the fastest clock from the sending of a keep-alive, whenever that is acknowledged"
    )
    func earlyExpiryIsDetected() {
        func expire(at time: UInt64, isAcknowledgedFirst: Bool) -> String? {
            var leases = LeaseSafety(fastestClock: 1250)
            leases.granted(1, seconds: 1, at: 0)
            return violated {
                if isAcknowledgedFirst { try leases.reportedAlive(1, isRenewed: true, sent: 500_000) }
                try leases.ended(1, isExpiry: true, at: time)
                if !isAcknowledgedFirst { try leases.reportedAlive(1, isRenewed: true, sent: 500_000) }
            }
        }
        for isFirst in [true, false] {
            #expect(expire(at: 1_300_000, isAcknowledgedFirst: isFirst) == nil)
            #expect(expire(at: 1_299_999, isAcknowledgedFirst: isFirst) == "no lease ends early")
        }
    }

    @Test("A response must say truly whether the lease exists")
    func falseLeaseResponsesAreDetected() {
        var leases = LeaseSafety()
        leases.granted(1, seconds: 1, at: 0)
        let beforeRevoke = violated { try leases.reportedGone(1, sent: 5) }
        let revoke = violated { try leases.ended(1, isExpiry: false, at: 10) }
        let afterRevoke = violated { try leases.reportedAlive(1, isRenewed: false, sent: 11) }
        #expect(beforeRevoke == "no lease ends early" && revoke == nil && afterRevoke == "no lease comes back")
    }
}
