import NIOCore
import NIOEmbedded
import Testing

@testable import APICommon
@testable import V3API

@Suite("Requests that the replica cannot withdraw")
struct RequestWindowTests {
    @Test func cancelledLeaseRequestsAreBoundedAndDoNotDelayAnotherHost() throws {
        let (replica, loop) = (FakeReplica(), EmbeddedEventLoop())
        let service = LeaseService(
            ServiceContext(replica, settings: V3Settings(), hasher: PasswordHasher(loop: loop), loop: loop))
        func call(from address: String) -> V3Caller {
            let caller = V3Caller(address: Array(address.utf8))
            service.timeToLive(.init(), caller) { _ in }
            return caller
        }
        replica.store.heldLookups = []
        for _ in 0..<10_000 { call(from: "a:1").cancel() }
        let held = try #require(replica.store.heldLookups?.count)
        _ = (call(from: "a:1"), call(from: "b:1"))
        #expect(held < 5000 && replica.store.heldLookups?.count == held + 1)
        replica.store.heldLookups = []
        loop.run()
        #expect(replica.store.heldLookups?.count == 1, "only the call that still waits follows")
    }
}
