import Raft
import Testing

@testable import ReplicaCore

@Suite("Result relay")
struct ResultRelayTests {
    @Test("Each result is relayed once, to the member that subscribed")
    func resultIsRelayedOnceToSubscriber() {
        var relay = ResultRelay()
        #expect(relay.isEmpty)
        relay.subscribe([1, 2, 0], by: MemberID(7), at: 0, timeout: 10)
        relay.subscribe([2], by: MemberID(8), at: 0, timeout: 10)
        #expect([1, 2].map { relay.unsubscribe($0, by: MemberID(8)) } == [false, true])
        #expect([2, 0, 9, 2, 1].map { relay.unsubscribe($0, by: MemberID(7)) } == [true, false, false, false, true])
        #expect(relay.isEmpty)
    }

    @Test("A subscription is evicted from a full table only after its timeout")
    func subscriptionIsEvictedOnlyAfterTimeout() {
        var relay = ResultRelay(maxSubscriptions: 3)
        relay.subscribe([1, 2, 3], by: MemberID(7), at: 0, timeout: 10)
        relay.subscribe([4], by: MemberID(7), at: 5, timeout: 10)
        #expect([4, 1].map { relay.unsubscribe($0, by: MemberID(7)) } == [false, true])
        relay.subscribe([5, 6], by: MemberID(7), at: 11, timeout: 10)
        #expect([2, 5, 6].map { relay.unsubscribe($0, by: MemberID(7)) } == [false, true, true])
    }
}
