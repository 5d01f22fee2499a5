import Auth
import EtcdProto
import NIOCore
import NIOEmbedded
import ReplicaCore
import Testing

@testable import APICommon
@testable import V3API

@Suite("Requests that the replica cannot withdraw")
struct RequestWindowTests {
    private let replica = FakeReplica()

    private func makeContext(on loop: EmbeddedEventLoop = EmbeddedEventLoop()) -> ServiceContext {
        ServiceContext(replica, settings: V3Settings(), hasher: PasswordHasher(loop: loop), loop: loop)
    }

    @Test func cancelledLeaseRequestsAreBoundedAndDoNotDelayAnotherHost() throws {
        let loop = EmbeddedEventLoop()
        let service = LeaseService(makeContext(on: loop))
        func call(from address: String) -> Caller {
            let caller = Caller(address: Array(address.utf8))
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

    @Test func decodedRequestKeepsNoUnknownField() throws {
        var message = ByteBuffer(bytes: [8, 1])
        message.writeField(15, [UInt8](repeating: 0, count: 1000))
        #expect(try Etcdserverpb_LeaseRevokeRequest(decoding: message).encoded == ByteBuffer(bytes: [8, 1]))
    }

    @Test func fewCancelledRequestsWithLongTokensAreKept() {
        let service = LeaseService(makeContext())
        let token = [UInt8](repeating: 65, count: 1 << 20)
        replica.store.heldLookups = []
        for _ in 0..<100 {
            let caller = Caller(address: Array("a:1".utf8), token: token)
            service.timeToLive(.init(), caller) { _ in }
            caller.cancel()
        }
        let held = replica.store.heldLookups.take()?.count
        #expect(held == 8)
    }

    @Test func cancelledLoginDoesNotRetainItsCall() {
        replica.heldV3AuthChanges = []
        var caller = Caller(address: [])
        makeContext().authorizer.makeToken(for: [1], revision: 1, caller) { [caller] _ in extendLifetime(caller) }
        caller.cancel()
        let isReleased = isKnownUniquelyReferenced(&caller)
        let held = replica.heldV3AuthChanges.take()?.count
        #expect(isReleased && held == 1)
    }

    @Test func keysOfALeaseAreListedOnlyAfterThePermissionCheck() throws {
        replica.authStores.v3 = V3AuthStore(isEnabled: true, revision: 1, users: [], roles: [])
        replica.store.heldLookups = []
        var request = Etcdserverpb_LeaseTimeToLiveRequest()
        request.keys = true
        LeaseService(makeContext()).timeToLive(request, Caller(address: [])) { _ in }
        let check = replica.store.heldLookups?.popLast()
        check?(.success(LeaseTime(grantedSeconds: 5, remainingSeconds: 5)))
        let listings = replica.store.heldLookups.take()?.count
        #expect(listings == 1)
    }

    @Test func resignWithAnEmptyKeyIsNotProposed() {
        var request = V3electionpb_ResignRequest()
        request.leader.rev = 1
        var response: Result<ByteBuffer, V3Error>?
        ElectionService(makeContext()).resign(request, Caller(address: [])) { response = $0 }
        #expect(response == .failure(V3Error(.unknown, "etcdserver: key is not provided")))
    }
}
