import Access
import EtcdMessages
import Foundation
import HTTPTransport
import NIOCore
import NIOEmbedded
import NIOPosix
import ReplicaHost
import Revisions
import SwiftProtobuf
import Testing

@testable import ClientAPI

/// Takes answers as long as it likes.
private final class Notebook: Outlet {
    var takesMore = true
    var onFinish: () -> Void = {}
    private(set) var messages: [ByteBuffer] = []
    private(set) var stateBytes = 0
    private(set) var end: V3Error??

    func send(_ message: ByteBuffer) { messages.append(message) }
    func flush() {}
    func chargeState(_ bytes: Int) { stateBytes += bytes }
    func finish(_ error: V3Error?) {
        end = .some(error)
        onFinish()
    }

    func take<Answer: SwiftProtobuf.Message>(as _: Answer.Type) throws -> [Answer] {
        defer { messages = [] }
        return try messages.map { try Answer(serializedBytes: Array($0.readableBytesView)) }
    }
}

/// Calls without any transport: what the client is told, and in which order.
@Suite("v3 calls")
struct CallTests {
    private let replica = FakeReplica()
    private let services: V3Services

    init() {
        let loop = MultiThreadedEventLoopGroup.currentEventLoop ?? MultiThreadedEventLoopGroup.singleton.next()
        services = V3Services(V3Core(replica, limits: V3Limits(), desk: PasswordDesk(loop: loop), loop: loop))
    }

    private func put(_ key: String, _ value: String = "v", lease: Int64 = 0) {
        var request = PutRequest(key: Array(key.utf8), value: Array(value.utf8))
        request.lease = lease
        replica.propose(.operation(.put(request)), client: []) { _ in }
    }

    private func open(_ method: String, _ outlet: Notebook, _ caller: V3Caller = V3Caller(address: [])) throws -> any Inlet {
        guard case .stream(let open)? = services.methods[method]?.shape else { throw V3Error.unknownMethod(method) }
        return open(caller, outlet)
    }

    private func watch(_ key: String, id: Int64 = 0, since: Int64 = 0, _ change: (inout Etcdserverpb_WatchCreateRequest) -> Void = { _ in }) -> ByteBuffer {
        var create = Etcdserverpb_WatchCreateRequest()
        (create.key, create.rangeEnd, create.watchID, create.startRevision) = (Data(key.utf8), Data([0]), id, since)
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

    @Test("A watch tells that it is there, then all that happens, each revision whole")
    func watchInOrder() throws {
        let outlet = Notebook()
        let call = try open("/etcdserverpb.Watch/Watch", outlet)
        put("a")
        call.receive(watch("a", since: 2))
        put("b")
        let told = try outlet.take(as: Etcdserverpb_WatchResponse.self)
        #expect(told.map(\.created) == [true, false, false])
        #expect(told.flatMap(\.events).map(\.kv.modRevision) == [2, 3])
        #expect(told.map(\.header.revision) == [2, 2, 3])
    }

    @Test("Who does not read gets nothing more, progress last, and misses nothing")
    func slowReader() throws {
        let outlet = Notebook()
        let call = try open("/etcdserverpb.Watch/Watch", outlet)
        call.receive(watch("a"))
        outlet.takesMore = false
        for _ in 0..<500 { put("a") }
        call.receive(progress)
        #expect(try outlet.take(as: Etcdserverpb_WatchResponse.self).count == 1)
        outlet.takesMore = true
        call.takesMore()
        let told = try outlet.take(as: Etcdserverpb_WatchResponse.self)
        #expect(told.flatMap(\.events).map(\.kv.modRevision) == Array(2...501))
        #expect(told.last?.watchID == -1 && told.last?.events.isEmpty == true && told.last?.header.revision == 501)
    }

    @Test("An id is free as soon as its watch is cancelled, and nobody is told twice")
    func cancelling() throws {
        let outlet = Notebook()
        let call = try open("/etcdserverpb.Watch/Watch", outlet)
        var cancel = Etcdserverpb_WatchRequest()
        cancel.cancelRequest.watchID = 4
        for request in [watch("a", id: 4), watch("a", id: 4), cancel.encoded, cancel.encoded, watch("b", id: 4)] { call.receive(request) }
        let told = try outlet.take(as: Etcdserverpb_WatchResponse.self)
        #expect(told.map(\.watchID) == [4, -1, 4, 4])
        #expect(told.map(\.created) == [true, true, false, true])
        #expect(told.map(\.canceled) == [false, true, true, false])
        #expect(outlet.stateBytes > 0)
        call.receive(cancel.encoded)
        #expect(outlet.stateBytes == 0)
    }

    @Test("A stream has 100,000 watches at a time; one more ends it")
    func watchesMax() throws {
        let outlet = Notebook()
        let call = try open("/etcdserverpb.Watch/Watch", outlet)
        let request = watch("a")
        for _ in 0..<100_000 { call.receive(request) }
        var cancel = Etcdserverpb_WatchRequest()
        cancel.cancelRequest.watchID = 4
        call.receive(cancel.encoded)
        call.receive(request)
        let told = outlet.messages.count
        #expect(told == 100_002 && replica.openStreams == 1)
        call.receive(request)
        let error: V3Error? = outlet.end ?? nil
        #expect(error == V3Error.tooManyRequests)
        #expect(replica.openStreams == 0)
    }

    @Test("gRPC's health: the server as a whole serves, a learner without a leader too; no service is known by name", arguments: [false, true])
    func health(isLoneLearner: Bool) throws {
        replica.store.isLearner = isLoneLearner
        if isLoneLearner { replica.leader = 0 }
        guard case .unary(let check)? = services.methods["/grpc.health.v1.Health/Check"]?.shape else { throw V3Error.unknownMethod("Check") }
        let (checked, watched) = (Notebook(), Notebook())
        var errors: [V3Error] = []
        for service in ["", "nosuch"] {
            var request = Grpc_Health_V1_HealthCheckRequest()
            request.service = service
            check(request.encoded, V3Caller(address: [])) { result in
                switch result {
                case .success(let body): checked.send(body)
                case .failure(let error): errors.append(error)
                }
            }
            try open("/grpc.health.v1.Health/Watch", watched).receive(request.encoded)
        }
        let answers = try checked.take(as: Grpc_Health_V1_HealthCheckResponse.self).map(\.status)
        #expect(answers == [.serving])
        #expect(errors == [V3Error(.notFound, "unknown service")])
        let told = try watched.take(as: Grpc_Health_V1_HealthCheckResponse.self).map(\.status)
        #expect(told == [.serving, .serviceUnknown])
        #expect(watched.end == nil)
    }

    @Test("Who is refused is looked at once more when the member has caught up, and what came behind waits in order, within bounds")
    func secondLook() throws {
        let root = Array("root".utf8)
        for command in [RangeAccessCommand.addUser(root, password: nil), .addRole(root), .grantRole(root, to: root), .enable] {
            replica.changeRangeAccess(command, client: []) { _ in }
        }
        replica.store.heldCatchUps = []
        let outlet = Notebook()
        let call = try open("/etcdserverpb.Watch/Watch", outlet)
        for id in 1...3 { call.receive(watch("a", id: Int64(id))) }
        #expect(outlet.messages.isEmpty && replica.store.heldCatchUps?.count == 1)
        replica.changeRangeAccess(.disable, client: Array("root@x".utf8)) { _ in }
        replica.store.heldCatchUps?.removeFirst()(nil)
        let served = try outlet.take(as: Etcdserverpb_WatchResponse.self)
        #expect(served.map(\.watchID) == [1, 2, 3] && served.allSatisfy { $0.created && !$0.canceled }, "\(served)")

        replica.changeRangeAccess(.enable, client: Array("root@x".utf8)) { _ in }
        _ = try outlet.take(as: Etcdserverpb_WatchResponse.self)
        for _ in 0..<2000 { call.receive(watch("b")) }
        let told = try outlet.take(as: Etcdserverpb_WatchResponse.self)
        #expect(told.count > 500 && told.allSatisfy { $0.canceled && $0.cancelReason.contains("user name is empty") })
        #expect(replica.store.heldCatchUps?.count ?? 0 < 10)
    }

    @Test("Who sends too much before he is known is refused, and nothing is opened for him later; one message is never too much")
    func lateInlet() {
        let cases: [(Int, Int, Bool)] = [(1000, 1, true), (1001, 1, false), (1, 2_000_000, true), (2, 600_000, false)]
        for (count, bytes, isServed) in cases {
            let outlet = Notebook()
            var isOpened = false
            let late = LateInlet(outlet) {
                isOpened = true
                return HealthWatchCall(Notebook())
            }
            for _ in 0..<count { late.receive(ByteBuffer(repeating: 0, count: bytes)) }
            late.begin()
            let error: V3Error? = outlet.end ?? nil
            let wanted: V3Error? = isServed ? nil : V3Error.tooManyRequests
            #expect(isOpened == isServed && error == wanted, "\(count) of \(bytes) bytes")
        }
    }

    @Test("A snapshot that is refused at once is not kept by its caller")
    func refusedSnapshot() {
        let (outlet, caller) = (Notebook(), V3Caller(address: []))
        // As the transports do.
        outlet.onFinish = { caller.forget() }
        weak var kept: SnapshotCall?
        do {
            let call = SnapshotCall(services.core, caller, outlet)
            kept = call
            call.receive(ByteBuffer())
        }
        let isFreed = kept == nil
        #expect(isFreed && outlet.end != nil)
    }

    @Test("Keep-alives go on when the token of their stream is over, but not when the password has changed")
    func keepAliveOutlivesToken() throws {
        let root = Array("root".utf8)
        for command in [RangeAccessCommand.addUser(root, password: [1]), .addRole(root), .grantRole(root, to: root), .enable] {
            replica.changeRangeAccess(command, client: []) { _ in }
        }
        let secret = SimpleToken.random()
        replica.tokens[SimpleToken.mark(Array(secret.utf8))] = root
        let (method, token) = ("/etcdserverpb.Lease/LeaseKeepAlive", Array("\(secret).1".utf8))
        let (outlet, other) = (Notebook(), Notebook())
        let call = try open(method, outlet, V3Caller(address: [], token: token))
        call.receive(ByteBuffer())
        replica.tokens = [:]
        call.receive(ByteBuffer())
        #expect(outlet.messages.count == 2 && outlet.end == nil)
        try open(method, other, V3Caller(address: [], token: token)).receive(ByteBuffer())
        #expect(other.messages.isEmpty && other.end != nil, "no new stream with it")
        replica.changeRangeAccess(.changePassword([2], of: root), client: Array("root@x".utf8)) { _ in }
        call.receive(ByteBuffer())
        let error: V3Error? = outlet.end ?? nil
        #expect(outlet.messages.count == 2 && error == V3Error.tokenInvalid)
    }

    @Test("Large revisions come in pieces to those who want that")
    func fragments() throws {
        let outlet = Notebook()
        let call = try open("/etcdserverpb.Watch/Watch", outlet)
        call.receive(watch("a") { $0.fragment = true })
        let value = [UInt8](repeating: 1, count: 900_000)
        let puts = (0..<5).map { Revisions.Operation.put(PutRequest(key: Array("a\($0)".utf8), value: value)) }
        replica.propose(.operation(.txn(Txn(success: puts))), client: []) { _ in }
        let told = try outlet.take(as: Etcdserverpb_WatchResponse.self).dropFirst()
        #expect(told.map(\.fragment) == [true, true, false])
        #expect(told.map(\.events.count) == [2, 2, 1])
    }

    @Test("Whoever leaves is forgotten: his watches, and his place in the line for a lock")
    func leaving() throws {
        let (outlet, caller) = (Notebook(), V3Caller(address: []))
        let call = try open("/etcdserverpb.Watch/Watch", outlet, caller)
        call.receive(watch("a"))
        #expect(replica.openStreams == 1)
        caller.leave()
        #expect(replica.openStreams == 0)

        guard case .unary(let lock)? = services.methods["/v3lockpb.Lock/Lock"]?.shape else { throw V3Error.unknownMethod("Lock") }
        var request = V3lockpb_LockRequest()
        request.name = Data("l".utf8)
        var answers = 0
        let callers = (0..<3).map { _ in V3Caller(address: []) }
        for caller in callers { lock(request.encoded, caller) { _ in answers += 1 } }
        #expect(answers == 1)
        callers[1].leave()
        #expect(replica.store.store.table.count(in: KeyRange(Array("l/".utf8), .open), at: nil) == 2)
        let keys = replica.store.store.table.states(in: KeyRange(Array("l/".utf8), .open), at: nil, limit: .none, withValues: false)
        let holder = try #require(keys.min { $0.created < $1.created })
        replica.propose(.revoke(leases: [holder.lease], isExpiry: true), client: []) { _ in }
        #expect(answers == 2)
        #expect(replica.openStreams == 0)
    }

    @Test("A range in pieces is the range, as it was at its first piece")
    func rangeStream() throws {
        for number in 100..<400 { put("k\(number)") }
        let outlet = Notebook()
        let call = try open("/etcdserverpb.KV/RangeStream", outlet)
        var request = Etcdserverpb_RangeRequest()
        (request.key, request.rangeEnd) = (Data("k".utf8), Data("l".utf8))
        outlet.takesMore = false
        call.receive(request.encoded)
        put("k050")
        put("k399", "new")
        outlet.takesMore = true
        call.takesMore()
        let told = try outlet.take(as: Etcdserverpb_RangeStreamResponse.self).map(\.rangeResponse)
        #expect(told.first?.kvs.count == 10)
        #expect(told.flatMap(\.kvs).map { String(decoding: $0.key, as: UTF8.self) } == (100..<400).map { "k\($0)" })
        #expect(told.last?.count == 300 && told.last?.header.revision == 301 && told.dropLast().allSatisfy { !$0.hasHeader })
        #expect(told.last?.kvs.last?.value == Data("v".utf8))
    }

    @Test("A long answer is made when there is room for it, in turn, for those who still want it; short ones are made at once")
    func longAnswers() throws {
        let loop = EmbeddedEventLoop()
        let services = V3Services(V3Core(replica, limits: V3Limits(), desk: PasswordDesk(loop: loop), loop: loop))
        guard case .unary(let range)? = services.methods["/etcdserverpb.KV/Range"]?.shape else { throw V3Error.unknownMethod("Range") }
        for number in 0..<5 { put("k\(number)", String(repeating: "v", count: 700_000)) }
        put("s")
        var answers: [String] = []
        func ask(_ name: String, _ key: String, _ caller: V3Caller = V3Caller(address: [])) throws {
            var request = Etcdserverpb_RangeRequest()
            (request.key, request.rangeEnd) = (Data(key.utf8), Data([key.utf8.first.map { $0 + 1 } ?? 0]))
            range(request.encoded, caller) { result in
                switch result {
                case .success(let body):
                    let answer = try? Etcdserverpb_RangeResponse(serializedBytes: Array(body.readableBytesView))
                    answers.append("\(name): \(answer?.kvs.count ?? -1) of \(answer?.count ?? -1) \(answer?.more ?? true)")
                case .failure(let error): answers.append("\(name): \(error.message)")
                }
            }
        }
        let unread = MemoryAccount(budget: services.core.budget)
        try ask("first", "k")
        unread.addBuffered(services.core.budget.maxBytes)
        let leaving = V3Caller(address: [])
        try ask("leaving", "k", leaving)
        try ask("second", "k")
        try ask("short", "s")
        #expect(answers == ["first: 5 of 5 false", "short: 1 of 1 false"])
        leaving.leave()
        loop.advanceTime(by: .seconds(5))
        #expect(answers.count == 2)
        unread.addBuffered(-unread.bufferedBytes)
        loop.advanceTime(by: .seconds(1))
        unread.addBuffered(services.core.budget.maxBytes)
        try ask("third", "k")
        loop.advanceTime(by: .seconds(11))
        #expect(answers.dropFirst(2) == ["second: 5 of 5 false", "third: etcdserver: too many requests"])
    }

    @Test("Without a leader, those who require one are refused")
    func leaderless() throws {
        replica.leader = 0
        for requires in [true, false] {
            let outlet = Notebook()
            let call = try open("/etcdserverpb.Watch/Watch", outlet, V3Caller(address: [], requiresLeader: requires))
            call.receive(watch("a"))
            #expect(outlet.end == (requires ? .some(.noLeader) : nil))
        }
    }

    @Test("History is compacted when it is longer than was wished, by the leader alone")
    func autoCompaction() {
        for _ in 0..<100 { put("a") }
        let counted = AutoCompaction(services.core, .revisions(20))
        replica.leader = 0
        counted.look()
        #expect(replica.revisions.compacted == 0)
        replica.leader = replica.status.memberID
        counted.look()
        #expect(replica.revisions == (101, 81))

        // Ten looks are an hour.
        let timed = AutoCompaction(services.core, .seconds(3600))
        for _ in 0..<10 {
            timed.look()
            put("a")
        }
        #expect(replica.revisions == (111, 81))
        timed.look()
        #expect(replica.revisions == (111, 101))
        for _ in 0..<9 { timed.look() }
        #expect(replica.revisions.compacted == 101)
        timed.look()
        #expect(replica.revisions.compacted == 111)
    }

    @Test("No bytes end the process, whatever method they are sent to")
    func anyBytes() throws {
        // On a loop, as services are: some hand work to threads, and want it back there.
        try MultiThreadedEventLoopGroup.singleton.next().submit { CallTests().sendAnyBytes() }.wait()
    }

    private func sendAnyBytes() {
        var chance = SystemRandomNumberGenerator()
        let samples = [watch("a"), progress]
        for method in services.methods.values.sorted(by: { $0.name < $1.name }) {
            for round in 0..<200 {
                var bytes = (0..<Int.random(in: 0..<40, using: &chance)).map { _ in UInt8.random(in: 0...255, using: &chance) }
                if round % 2 == 0 {
                    bytes = Array(samples[round / 2 % samples.count].readableBytesView)
                    if let place = bytes.indices.randomElement(using: &chance) { bytes[place] = UInt8.random(in: 0...255, using: &chance) }
                }
                let (message, caller) = (ByteBuffer(bytes: bytes), V3Caller(address: []))
                switch method.shape {
                case .unary(let serve): serve(message, caller) { _ in }
                case .stream(let open) where method.name != "/etcdserverpb.Maintenance/Snapshot": open(caller, Notebook()).receive(message)
                case .stream: break
                }
                caller.leave()
            }
        }
    }
}
