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
        relay.subscribe([3], by: MemberID(8), at: 0, timeout: 10)
        #expect(
            relay.takeSubscriber(2) == MemberID(7) && relay.takeSubscriber(3) == MemberID(8) && relay.takeSubscriber(0) == nil
                && relay.takeSubscriber(9) == nil)
        #expect(relay.takeSubscriber(2) == nil && relay.takeSubscriber(1) == MemberID(7) && relay.isEmpty)
    }

    @Test("A subscription is evicted from a full table only after its timeout")
    func subscriptionIsEvictedOnlyAfterTimeout() {
        var relay = ResultRelay(maxSubscriptions: 3)
        relay.subscribe([1, 2, 3], by: MemberID(7), at: 0, timeout: 10)
        relay.subscribe([4], by: MemberID(7), at: 5, timeout: 10)
        #expect(relay.takeSubscriber(4) == nil && relay.takeSubscriber(1) == MemberID(7))
        relay.subscribe([5, 6], by: MemberID(7), at: 11, timeout: 10)
        #expect(
            relay.takeSubscriber(2) == nil && relay.takeSubscriber(5) == MemberID(7) && relay.takeSubscriber(6) == MemberID(7))
    }
}
