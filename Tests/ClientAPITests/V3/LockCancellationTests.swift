import EtcdProto
import Foundation
import MVCC
import NIOCore
import NIOPosix
import ReplicaRuntime
import Testing

@testable import APICommon
@testable import V3API

@Suite("Cancelled Lock and Campaign calls")
struct LockCancellationTests {
    private static let methods = ["/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign"]

    private let replica = FakeReplica()
    private let services: V3Services

    init() {
        let loop = MultiThreadedEventLoopGroup.currentEventLoop ?? MultiThreadedEventLoopGroup.singleton.next()
        services = V3Services(
            ServiceContext(replica, settings: V3Settings(), hasher: PasswordHasher(loop: loop), loop: loop))
        for lease: Int64 in [1, 2] { _ = replica.store.apply(.grant(lease: lease, seconds: 600)) }
    }

    /// The leases that have a key under the name.
    private var queue: [Int64] {
        replica.store.store.table.states(
            in: KeyRange(Array("l/".utf8), .open), at: nil, limit: .none, withValues: false
        ).map(
            \.lease)
    }

    private func call(_ method: String, lease: Int64, _ caller: Caller = Caller(address: [])) throws {
        guard case .unary(let serve)? = services.methods[method]?.handler else { throw V3Error.unknownMethod(method) }
        // `CampaignRequest` has the same field numbers for the name and the lease.
        var request = V3lockpb_LockRequest()
        request.name = Data("l".utf8)
        request.lease = lease
        serve(request.encoded, caller) { _ in caller.clearCancelHandlers() }
    }

    private func callAndCancelDuringCommit(_ method: String, lease: Int64) throws {
        let caller = Caller(address: [])
        replica.store.onApply = { _ in caller.cancel() }
        defer { replica.store.onApply = nil }
        try call(method, lease: lease, caller)
        #expect(caller.isCancelled)
    }

    @Test("The holder keeps its key when it repeats its call and cancels it", arguments: methods)
    func cancelledRepeatKeepsHolderKey(method: String) throws {
        try call(method, lease: 1)
        try call(method, lease: 2)
        try callAndCancelDuringCommit(method, lease: 1)
        #expect(queue == [1, 2])
    }

    @Test("As in etcd, the holder writes nothing when it repeats its call", arguments: methods)
    func repeatOfAGrantedCallWritesNothing(method: String) throws {
        try call(method, lease: 1)
        let revision = replica.store.store.current
        try call(method, lease: 1)
        #expect(replica.store.store.current == revision)
    }

    @Test("A waiter loses its key when it repeats its call and cancels it", arguments: methods)
    func cancelledRepeatRemovesWaiterKey(method: String) throws {
        try call(method, lease: 1)
        try call(method, lease: 2)
        let caller = Caller(address: [])
        try call(method, lease: 2, caller)
        #expect(queue == [1, 2])
        caller.cancel()
        #expect(queue == [1])
    }

    @Test(
        "A waiter whose key was deleted is not granted, even if the key was created again", arguments: methods,
        [false, true])
    func waiterWithoutItsKeyIsNotGranted(method: String, isRecreated: Bool) throws {
        guard case .unary(let serve)? = services.methods[method]?.handler else { throw V3Error.unknownMethod(method) }
        try call(method, lease: 1)
        var request = V3lockpb_LockRequest()
        request.name = Data("l".utf8)
        request.lease = 2
        var isGranted: Bool?
        serve(request.encoded, Caller(address: [])) { isGranted = (try? $0.get()) != nil }
        let key = Array("l/2".utf8)
        _ = replica.store.apply(.operation(.delete(DeleteRequest(KeyRange(key)))))
        if isRecreated { _ = replica.store.apply(.operation(.put(PutRequest(key: key, value: [])))) }
        #expect(isGranted == nil)
        _ = replica.store.apply(.operation(.delete(DeleteRequest(KeyRange(Array("l/1".utf8))))))
        #expect(isGranted == false)
    }

    @Test("A first call that is cancelled during its commit leaves no key", arguments: methods)
    func cancelledFirstCallLeavesNoKey(method: String) throws {
        try callAndCancelDuringCommit(method, lease: 1)
        #expect(queue.isEmpty)
    }

    @Test(
        "A call that is cancelled after its client has repeated it leaves the key to the repeated call",
        arguments: methods)
    func lateCancellationKeepsKeyOfRepeatedCall(method: String) throws {
        try call(method, lease: 1)
        let first = Caller(address: [])
        try call(method, lease: 2, first)
        // The member of the first call hangs: it keeps the cleanup, and runs it once the repeated call holds the lock.
        let cleanUp = try #require(first.undoOnCancel)
        first.undoOnCancel = nil
        first.cancel()
        _ = replica.store.apply(.operation(.delete(DeleteRequest(KeyRange(Array("l/1".utf8))))))
        try call(method, lease: 2)
        cleanUp()
        #expect(queue == [2])
    }
}
