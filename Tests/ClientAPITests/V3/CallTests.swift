import Auth
import EtcdProto
import Foundation
import HTTPTransport
import MVCC
import NIOCore
import NIOEmbedded
import NIOPosix
import ReplicaCore
import ReplicaRuntime
import SwiftProtobuf
import Testing

@testable import APICommon
@testable import V3API

/// Tests v3 calls without a transport: the responses that a client gets, and their order.
@Suite("v3 calls")
struct CallTests {
    private let replica = FakeReplica()
    private let services: V3Services

    init() {
        let loop = MultiThreadedEventLoopGroup.currentEventLoop ?? MultiThreadedEventLoopGroup.singleton.next()
        services = V3Services(
            ServiceContext(replica, settings: V3Settings(), hasher: PasswordHasher(loop: loop), loop: loop))
    }

    private func put(_ key: String, _ value: String = "v", lease: Int64 = 0) {
        var request = PutRequest(key: Array(key.utf8), value: Array(value.utf8))
        request.lease = lease
        replica.propose(.operation(.put(request)), client: []) { _ in }
    }

    private func open(
        _ method: String, _ responseStream: CollectingResponseStream, _ caller: Caller = Caller(address: [])
    )
        throws -> any RequestStream
    {
        guard case .stream(let open)? = services.methods[method]?.handler else { throw V3Error.unknownMethod(method) }
        return open(caller, responseStream)
    }

    private func watch(
        _ key: String, id: Int64 = 0, since: Int64 = 0,
        _ change: (inout Etcdserverpb_WatchCreateRequest) -> Void = { _ in }
    ) -> ByteBuffer {
        var create = Etcdserverpb_WatchCreateRequest()
        create.key = Data(key.utf8)
        create.rangeEnd = Data([0])
        create.watchID = id
        create.startRevision = since
        change(&create)
        var request = Etcdserverpb_WatchRequest()
        request.createRequest = create
        return request.encoded
    }

    private var progress: ByteBuffer {
        var request = Etcdserverpb_WatchRequest()
        request.progressRequest = Etcdserverpb_WatchProgressRequest()
        return request.encoded
    }

    @Test func watchRequestThatRepeatsItsFieldManyTimesIsRejected() throws {
        let responseStream = CollectingResponseStream()
        let call = try open("/etcdserverpb.Watch/Watch", responseStream)
        var message = ByteBuffer()
        for _ in 0..<100 { message.writeImmutableBuffer(watch("a") { $0.filters = [.noput] }) }
        call.receive(message)
        #expect(responseStream.end == .some(.malformed))
    }

    @Test func operationThatRepeatsItsNestedTransactionIsRejected() {
        // One `success` operation with two empty `request_txn`.
        let message = ByteBuffer(bytes: [0x12, 4, 0x22, 0, 0x22, 0])
        #expect(throws: V3Error.malformed) { try TxnRequest(message, settings: V3Settings()) }
    }

    @Test("A watch reports its creation and then all events, with each revision complete")
    func watchReportsCreationThenEventsInOrder() throws {
        let responseStream = CollectingResponseStream()
        let call = try open("/etcdserverpb.Watch/Watch", responseStream)
        put("a")
        call.receive(watch("a", since: 2))
        put("b")
        let responses = try responseStream.takeMessages(as: Etcdserverpb_WatchResponse.self)
        #expect(responses.map(\.created) == [true, false, false])
        #expect(responses.flatMap(\.events).map(\.kv.modRevision) == [2, 3])
        #expect(responses.map(\.header.revision) == [2, 2, 3])
    }

    @Test("A client that is not reading gets nothing, then catches up without loss, with progress last")
    func slowWatcherCatchesUpWithoutLoss() throws {
        let responseStream = CollectingResponseStream()
        let call = try open("/etcdserverpb.Watch/Watch", responseStream)
        call.receive(watch("a"))
        responseStream.isWritable = false
        for _ in 0..<500 { put("a") }
        call.receive(progress)
        #expect(try responseStream.takeMessages(as: Etcdserverpb_WatchResponse.self).count == 1)
        responseStream.isWritable = true
        call.responsesBecameWritable()
        let responses = try responseStream.takeMessages(as: Etcdserverpb_WatchResponse.self)
        #expect(responses.flatMap(\.events).map(\.kv.modRevision) == Array(2...501))
        #expect(
            responses.last?.watchID == -1 && responses.last?.events.isEmpty == true
                && responses.last?.header.revision == 501)
    }

    @Test("A flood of progress requests makes the replica answer twice, the second time after the last request")
    func waitingProgressRequestsAreMerged() throws {
        let responseStream = CollectingResponseStream()
        let call = try open("/etcdserverpb.Watch/Watch", responseStream)
        call.receive(watch("a"))
        responseStream.isWritable = false
        put("a")
        for _ in 0..<1000 { call.receive(progress) }
        responseStream.isWritable = true
        call.responsesBecameWritable()
        #expect(try responseStream.takeMessages(as: Etcdserverpb_WatchResponse.self).count { $0.watchID == -1 } == 2)
        call.receive(progress)
        #expect(try responseStream.takeMessages(as: Etcdserverpb_WatchResponse.self).map(\.watchID) == [-1])
    }

    @Test("A watch ID is free as soon as it is cancelled, and a cancellation is reported only once")
    func cancelledWatchIDIsReusable() throws {
        let responseStream = CollectingResponseStream()
        let caller = Caller(chargedTo: services.context.budget)
        let call = try open("/etcdserverpb.Watch/Watch", responseStream, caller)
        var cancel = Etcdserverpb_WatchRequest()
        cancel.cancelRequest.watchID = 4
        for request in [watch("a", id: 4), watch("a", id: 4), cancel.encoded, cancel.encoded, watch("b", id: 4)] {
            call.receive(request)
        }
        let responses = try responseStream.takeMessages(as: Etcdserverpb_WatchResponse.self)
        #expect(responses.map(\.watchID) == [4, -1, 4, 4])
        #expect(responses.map(\.created) == [true, true, false, true])
        #expect(responses.map(\.canceled) == [false, true, true, false])
        #expect(services.context.budget.usedBytes > 384)
        call.receive(cancel.encoded)
        #expect(services.context.budget.usedBytes == 384, "one slot of the stream's tables stays charged")
    }

    @Test func watchBeyondItsShareIsCancelledAlone() throws {
        let responseStream = CollectingResponseStream()
        let call = try open(
            "/etcdserverpb.Watch/Watch", responseStream, Caller(chargedTo: MemoryBudget(maxBytes: 100_000)))
        for _ in 0..<200 { call.receive(watch("a")) }
        let rejection = try Etcdserverpb_WatchResponse(decoding: try #require(responseStream.messages.last))
        #expect(
            rejection.created && rejection.canceled && rejection.watchID == -1
                && rejection.cancelReason.contains("too many requests")
                && rejection.cancelReason.hasSuffix("--memory-budget"))
        #expect(responseStream.end == nil && replica.openStreams == 1)
    }

    @Test func streamPausesItsRequestsUntilItsWatchesAreCreated() throws {
        let responseStream = CollectingResponseStream()
        let call = try open("/etcdserverpb.Watch/Watch", responseStream)
        replica.store.heldCreations = []
        for _ in 0..<70 { call.receive(watch("a")) }
        #expect(responseStream.pauses == 1)
        for report in replica.store.heldCreations.take() ?? [] { report() }
        #expect(responseStream.pauses == 0 && responseStream.messages.count == 70)
    }

    @Test func revokedWatchesEndInSlicesAndGetNoEventMeanwhile() throws {
        let responseStream = CollectingResponseStream()
        let call = WatchCall(services.context, Caller(address: []), responseStream)
        for _ in 0..<300 { call.receive(watch("a")) }
        let root = Array("root".utf8)
        for command in [
            V3AuthCommand.addUser(root, password: nil), .addRole(root), .grantRole(root, to: root), .enable,
        ] {
            if case .enable = command { replica.heldBulkWork = [] }
            replica.changeV3Auth(command, client: []) { _ in }
        }
        let event = SharedMVCCEvent(MVCCEvent(KeyValue(key: Array("a".utf8), created: 2, modified: 2, version: 1)))
        for number: Int64 in 1...150 { call.events([event], watch: number, revision: nil) }
        #expect(responseStream.messages.count < 600)
        replica.runHeldBulkWork()
        let responses = try responseStream.takeMessages(as: Etcdserverpb_WatchResponse.self).dropFirst(300)
        #expect(responses.map(\.canceled) == Array(repeating: true, count: 300))
    }

    @Test func changeOfPermissionsChecksOnlyTheWatchesOfUsersWhoLoseSome() {
        final class Call: GuardedCall {
            var changes = 0
            func permissionsChanged() { changes += 1 }
            func recheckNext() -> Bool { false }
        }
        let ann = Array("ann".utf8)
        let bob = Array("bob".utf8)
        let root = Array("root".utf8)
        let calls = [Call(), Call(), Call()]
        for (call, subject) in zip(calls, [.v3User(ann), .v3User(bob), WatchGuard.Subject.other]) {
            services.context.authorizer.watchGuard.add(call, of: subject)
        }
        func checks(after commands: V3AuthCommand...) -> [Bool] {
            for call in calls { call.changes = 0 }
            for command in commands { replica.changeV3Auth(command, client: Array("root@host:1".utf8)) { _ in } }
            return calls.map { $0.changes > 0 }
        }
        _ = checks(after: .addRole(root))
        for user in [root, ann, bob] { _ = checks(after: .addUser(user, password: nil), .grantRole(root, to: user)) }
        #expect(checks(after: .enable) == [true, true, true])
        #expect(checks(after: .addRole(ann), .grantRole(ann, to: ann)) == [false, false, true])
        #expect(checks(after: .revokeRole(root, from: bob)) == [false, true, true])
        #expect(checks(after: .deleteUser(ann)) == [true, false, true])
    }

    @Test("A watch with a negative start revision is cancelled as compacted, and the stream stays open")
    func negativeStartRevisionIsCancelled() throws {
        let responseStream = CollectingResponseStream()
        let call = try open("/etcdserverpb.Watch/Watch", responseStream)
        call.receive(watch("a", since: -1))
        call.receive(watch("a"))
        let responses = try responseStream.takeMessages(as: Etcdserverpb_WatchResponse.self)
        #expect(responses.map(\.watchID) == [-1, 0] && responses.map(\.canceled) == [true, false])
        #expect(responses.first?.cancelReason == "etcdserver: mvcc: required revision has been compacted")
    }

    @Test("With 256 keep-alives in flight, a stream pauses its requests until half of them are answered")
    func manyKeepAlivesPauseStream() throws {
        let responseStream = CollectingResponseStream()
        let call = try open("/etcdserverpb.Lease/LeaseKeepAlive", responseStream)
        replica.store.heldKeepAlives = []
        for _ in 0..<256 { call.receive(ByteBuffer(bytes: [8, 7])) }
        #expect(responseStream.pauses == 1 && responseStream.end == nil)
        let held = try #require(replica.store.heldKeepAlives)
        for answer in held.prefix(127) { answer(.success(nil)) }
        #expect(responseStream.pauses == 1)
        for answer in held.dropFirst(127) { answer(.success(nil)) }
        #expect(responseStream.pauses == 0 && responseStream.messages.count == 256)
        withExtendedLifetime(call) {}
    }

    @Test(
        "gRPC health reports SERVING for the server, even on a leaderless learner, and knows no named service",
        arguments: [false, true])
    func healthReportsServingOnlyForWholeServer(isIsolatedLearner: Bool) throws {
        replica.store.isLearner = isIsolatedLearner
        if isIsolatedLearner { replica.leader = 0 }
        guard case .unary(let check)? = services.methods["/grpc.health.v1.Health/Check"]?.handler else {
            throw V3Error.unknownMethod("Check")
        }
        let checked = CollectingResponseStream()
        let watched = CollectingResponseStream()
        var errors: [V3Error] = []
        for service in ["", "nosuch"] {
            var request = Grpc_Health_V1_HealthCheckRequest()
            request.service = service
            check(request.encoded, Caller(address: [])) { result in
                switch result {
                case .success(let body): checked.send(body)
                case .failure(let error): errors.append(error)
                }
            }
            try open("/grpc.health.v1.Health/Watch", watched).receive(request.encoded)
        }
        let results = try checked.takeMessages(as: Grpc_Health_V1_HealthCheckResponse.self).map(\.status)
        #expect(results == [.serving])
        #expect(errors == [V3Error(.notFound, "unknown service")])
        let responses = try watched.takeMessages(as: Grpc_Health_V1_HealthCheckResponse.self).map(\.status)
        #expect(responses == [.serving, .serviceUnknown])
        #expect(watched.end == nil)
    }

    @Test func cancelledDefragmentationsDoNotPileUp() throws {
        let loop = EmbeddedEventLoop()
        let services = V3Services(
            ServiceContext(replica, settings: V3Settings(), hasher: PasswordHasher(loop: loop), loop: loop))
        let method = "/etcdserverpb.Maintenance/Defragment"
        guard case .unary(let call)? = services.methods[method]?.handler else { throw V3Error.unknownMethod(method) }
        replica.store.heldReclaims = []
        for _ in 0..<100 {
            let caller = Caller(address: [])
            call(ByteBuffer(), caller) { _ in }
            caller.cancel()
        }
        #expect(replica.store.heldReclaims?.count == 8)
        for done in exchange(&replica.store.heldReclaims, with: []) ?? [] { done(nil) }
        loop.run()
        #expect(replica.store.heldReclaims?.count == 0)
        extendLifetime(services)
    }

    @Test("A denied watch is retried after catching up, and later requests are paused until then")
    func deniedWatchIsRetriedAfterCatchUp() throws {
        let root = Array("root".utf8)
        for command in [
            V3AuthCommand.addUser(root, password: nil), .addRole(root), .grantRole(root, to: root), .enable,
        ] {
            replica.changeV3Auth(command, client: []) { _ in }
        }
        replica.store.heldCatchUps = []
        let responseStream = CollectingResponseStream()
        let call = try open("/etcdserverpb.Watch/Watch", responseStream)
        call.receive(watch("a", id: 1))
        #expect(responseStream.messages.isEmpty && responseStream.pauses == 1 && replica.store.heldCatchUps?.count == 1)
        replica.changeV3Auth(.disable, client: Array("root@x".utf8)) { _ in }
        replica.store.heldCatchUps?.removeFirst()(nil)
        let served = try responseStream.takeMessages(as: Etcdserverpb_WatchResponse.self)
        #expect(
            served.map(\.watchID) == [1] && responseStream.pauses == 0
                && served.allSatisfy { $0.created && !$0.canceled },
            "\(served)")

        replica.changeV3Auth(.enable, client: Array("root@x".utf8)) { _ in }
        _ = try responseStream.takeMessages(as: Etcdserverpb_WatchResponse.self)
        call.receive(watch("b"))
        replica.store.heldCatchUps?.removeFirst()(nil)
        let responses = try responseStream.takeMessages(as: Etcdserverpb_WatchResponse.self)
        #expect(
            responses.count == 1
                && responses.allSatisfy { $0.canceled && $0.cancelReason.contains("user name is empty") })
    }

    @Test func electionDeniesAReadBeforeItReachesTheStore() {
        let root = Array("root".utf8)
        for command in [
            V3AuthCommand.addUser(root, password: nil), .addRole(root), .grantRole(root, to: root), .enable,
        ] {
            replica.changeV3Auth(command, client: []) { _ in }
        }
        // A read would fail with this instead.
        replica.store.unavailable = .timedOut
        var failure: V3Error?
        Concurrency(services.context).read(Concurrency.range(below: root, order: .ascending), Caller(address: [])) {
            if case .failure(let error) = $0 { failure = error }
        }
        #expect(failure == V3Error.permissionDenied.withoutCode)
    }

    @Test("A stream that sends before authentication is paused until it is opened, and loses no message")
    func bufferedStreamPausesBeforeAuth() {
        let cases: [(Int, Int, Int)] = [(0, 0, 0), (1, 0, 1), (1, 2_000_000, 1)]
        for (count, bytes, pauses) in cases {
            let responseStream = CollectingResponseStream()
            let served = CollectingResponseStream()
            let buffered = BufferedRequestStream(Caller(address: []), responseStream) { HealthWatchCall(served) }
            var request = Grpc_Health_V1_HealthCheckRequest()
            request.service = String(repeating: "s", count: bytes)
            for _ in 0..<count { buffered.receive(request.encoded) }
            #expect(responseStream.pauses == pauses, "\(count) of \(bytes) bytes")
            buffered.begin()
            #expect(responseStream.pauses == 0 && served.messages.count == count, "\(count) of \(bytes) bytes")
        }
    }

    @Test("A snapshot call that is rejected immediately is not retained by its caller")
    func rejectedSnapshotCallIsNotRetained() {
        let responseStream = CollectingResponseStream()
        let caller = Caller(address: [])
        // As the transports do.
        responseStream.onFinish = { caller.clearCancelHandlers() }
        weak var retained: SnapshotCall?
        do {
            let call = SnapshotCall(services.context, caller, responseStream)
            retained = call
            call.receive(ByteBuffer())
        }
        let isFreed = retained == nil
        #expect(isFreed && responseStream.end != nil)
    }

    @Test("Keep-alives continue after the stream's token expires, but not after a password change")
    func keepAliveSurvivesTokenExpiryButNotPasswordChange() throws {
        let root = Array("root".utf8)
        for command in [
            V3AuthCommand.addUser(root, password: [1]), .addRole(root), .grantRole(root, to: root), .enable,
        ] {
            replica.changeV3Auth(command, client: []) { _ in }
        }
        let secret = SimpleToken.random()
        replica.tokens[SimpleToken.digest(Array(secret.utf8))] = root
        let method = "/etcdserverpb.Lease/LeaseKeepAlive"
        let token = Array("\(secret).1".utf8)
        let responseStream = CollectingResponseStream()
        let other = CollectingResponseStream()
        let call = try open(method, responseStream, Caller(address: [], token: token))
        call.receive(ByteBuffer())
        replica.tokens = [:]
        call.receive(ByteBuffer())
        #expect(responseStream.messages.count == 2 && responseStream.end == nil)
        try open(method, other, Caller(address: [], token: token)).receive(ByteBuffer())
        #expect(other.messages.isEmpty && other.end != nil, "the expired token opens no new stream")
        replica.changeV3Auth(.changePassword([2], of: root), client: Array("root@x".utf8)) { _ in }
        call.receive(ByteBuffer())
        let error: V3Error? = responseStream.end ?? nil
        #expect(responseStream.messages.count == 2 && error == V3Error.tokenInvalid)
    }

    @Test("A large revision is sent in fragments if the watch requests it")
    func largeRevisionIsFragmentedOnRequest() throws {
        let responseStream = CollectingResponseStream()
        let call = try open("/etcdserverpb.Watch/Watch", responseStream)
        call.receive(watch("a") { $0.fragment = true })
        let value = [UInt8](repeating: 1, count: 900_000)
        let puts = (0..<5).map { MVCC.Operation.put(PutRequest(key: Array("a\($0)".utf8), value: value)) }
        replica.propose(.operation(.txn(Txn(success: puts))), client: []) { _ in }
        let responses = try responseStream.takeMessages(as: Etcdserverpb_WatchResponse.self).dropFirst()
        #expect(responses.map(\.fragment) == [true, true, false])
        #expect(responses.map(\.events.count) == [2, 2, 1])
    }

    @Test("Cancelling a call removes its watches and its place in a lock's queue")
    func cancellationRemovesWatchesAndLockWaiter() throws {
        let responseStream = CollectingResponseStream()
        let caller = Caller(address: [])
        let call = try open("/etcdserverpb.Watch/Watch", responseStream, caller)
        call.receive(watch("a"))
        #expect(replica.openStreams == 1)
        caller.cancel()
        #expect(replica.openStreams == 0)

        guard case .unary(let lock)? = services.methods["/v3lockpb.Lock/Lock"]?.handler else {
            throw V3Error.unknownMethod("Lock")
        }
        var request = V3lockpb_LockRequest()
        request.name = Data("l".utf8)
        var grantCount = 0
        let callers = (0..<3).map { _ in Caller(address: []) }
        for caller in callers { lock(request.encoded, caller) { _ in grantCount += 1 } }
        #expect(grantCount == 1)
        callers[1].cancel()
        #expect(replica.store.store.table.count(in: KeyRange(Array("l/".utf8), .open), at: nil) == 2)
        let keys = replica.store.store.table.states(
            in: KeyRange(Array("l/".utf8), .open), at: nil, limit: .none, withValues: false)
        let holder = try #require(keys.min { $0.created < $1.created })
        replica.propose(.revoke(leases: [holder.lease], isExpiry: true), client: []) { _ in }
        #expect(grantCount == 2)
        #expect(replica.openStreams == 0)
    }

    @Test("A streamed range is consistent with the revision of its first chunk")
    func rangeStreamReadsAtFirstChunkRevision() throws {
        for number in 100..<400 { put("k\(number)") }
        let responseStream = CollectingResponseStream()
        let loop = EmbeddedEventLoop()
        let services = V3Services(
            ServiceContext(replica, settings: V3Settings(), hasher: PasswordHasher(loop: loop), loop: loop))
        let call = RangeStreamCall(services.context, Caller(address: []), responseStream)
        var request = Etcdserverpb_RangeRequest()
        request.key = Data("k".utf8)
        request.rangeEnd = Data("l".utf8)
        responseStream.isWritable = false
        call.receive(request.encoded)
        put("k050")
        put("k399", "new")
        responseStream.isWritable = true
        call.responsesBecameWritable()
        let responses = try responseStream.takeMessages(as: Etcdserverpb_RangeStreamResponse.self).map(\.rangeResponse)
        #expect(responses.first?.kvs.count == 10)
        #expect(
            responses.flatMap(\.kvs).map { String(decoding: $0.key, as: UTF8.self) } == (100..<400).map { "k\($0)" })
        #expect(
            responses.last?.count == 300 && responses.last?.header.revision == 301
                && responses.dropLast().allSatisfy { !$0.hasHeader })
        #expect(responses.last?.kvs.last?.value == Data("v".utf8))
    }

    @Test("Large responses wait for memory in order, skipping cancelled calls; small ones are built at once")
    func largeRangesQueueForMemoryAndSmallOnesDoNot() throws {
        let loop = EmbeddedEventLoop()
        let services = V3Services(
            ServiceContext(replica, settings: V3Settings(), hasher: PasswordHasher(loop: loop), loop: loop))
        guard case .unary(let range)? = services.methods["/etcdserverpb.KV/Range"]?.handler else {
            throw V3Error.unknownMethod("Range")
        }
        for number in 0..<5 { put("k\(number)", String(repeating: "v", count: 700_000)) }
        put("s")
        var results: [String] = []
        func sendRange(_ name: String, _ key: String, _ given: Caller? = nil) throws {
            let caller = given ?? Caller(chargedTo: services.context.budget, on: loop)
            var request = Etcdserverpb_RangeRequest()
            request.key = Data(key.utf8)
            request.rangeEnd = Data([key.utf8.first.map { $0 + 1 } ?? 0])
            range(request.encoded, caller) { result in
                switch result {
                case .success(let body):
                    let response = try? Etcdserverpb_RangeResponse(serializedBytes: Array(body.readableBytesView))
                    results.append(
                        "\(name): \(response?.kvs.count ?? -1) of \(response?.count ?? -1) \(response?.more ?? true)")
                case .failure(let error): results.append("\(name): \(error.message)")
                }
            }
        }
        try sendRange("first", "k")
        let unread = (0..<200).map { _ in Caller(chargedTo: services.context.budget, on: loop) }
        for caller in unread { _ = caller.reserve(.response, 1 << 20) }
        let cancelled = Caller(chargedTo: services.context.budget, on: loop)
        try sendRange("leaving", "k", cancelled)
        try sendRange("second", "k")
        try sendRange("short", "s")
        #expect(results == ["first: 5 of 5 false", "short: 1 of 1 false"])
        cancelled.cancel()
        loop.advanceTime(by: .minutes(5))
        #expect(results.count == 2)
        for caller in unread { caller.account?.close() }
        loop.advanceTime(by: .seconds(2))
        #expect(results.dropFirst(2) == ["second: 5 of 5 false"])
    }

    @Test("Without a leader, calls that require one are rejected")
    func requireLeaderCallFailsWithoutLeader() throws {
        replica.leader = 0
        for requires in [true, false] {
            let responseStream = CollectingResponseStream()
            let call = try open(
                "/etcdserverpb.Watch/Watch", responseStream, Caller(address: [], requiresLeader: requires))
            call.receive(watch("a"))
            #expect(responseStream.end == (requires ? .some(.noLeader) : nil))
        }
    }

    @Test("Only the leader compacts, and only history beyond the retention")
    func onlyLeaderCompactsBeyondRetention() {
        for _ in 0..<100 { put("a") }
        let counted = AutoCompaction(services.context, .revisions(20))
        replica.leader = 0
        counted.compactIfDue()
        #expect(replica.revisions.compacted == 0)
        replica.leader = replica.status.memberID
        counted.compactIfDue()
        #expect(replica.revisions == (101, 81))

        // Ten checks span an hour.
        let timed = AutoCompaction(services.context, .seconds(3600))
        for _ in 0..<10 {
            timed.compactIfDue()
            put("a")
        }
        #expect(replica.revisions == (111, 81))
        timed.compactIfDue()
        #expect(replica.revisions == (111, 101))
        for _ in 0..<9 { timed.compactIfDue() }
        #expect(replica.revisions.compacted == 101)
        timed.compactIfDue()
        #expect(replica.revisions.compacted == 111)
    }

    @Test("Random bytes crash no method")
    func randomBytesCrashNoMethod() throws {
        // Run on an event loop like the real services: some offload work to threads and expect to resume there.
        try MultiThreadedEventLoopGroup.singleton.next().submit { CallTests().sendAnyBytes() }.wait()
    }

    private func sendAnyBytes() {
        var generator = SystemRandomNumberGenerator()
        let samples = [watch("a"), progress]
        for method in services.methods.values.sorted(by: { $0.name < $1.name }) {
            for round in 0..<200 {
                var bytes = (0..<Int.random(in: 0..<40, using: &generator)).map { _ in
                    UInt8.random(in: 0...255, using: &generator)
                }
                if round % 2 == 0 {
                    bytes = Array(samples[round / 2 % samples.count].readableBytesView)
                    if let index = bytes.indices.randomElement(using: &generator) {
                        bytes[index] = UInt8.random(in: 0...255, using: &generator)
                    }
                }
                let message = ByteBuffer(bytes: bytes)
                let caller = Caller(address: [])
                switch method.handler {
                case .unary(let serve): serve(message, caller) { _ in }
                case .stream(let open) where method.name != "/etcdserverpb.Maintenance/Snapshot":
                    open(caller, CollectingResponseStream()).receive(message)
                case .stream: break
                }
                caller.cancel()
            }
        }
    }
}
