import Codec
import MVCC
import Members
import NIOCore
import NIOPosix
import Raft
import RaftLog
import ReplicaCore
import ReplicaRuntime
import StorageFiles
import Synchronization
import Testing
import V2Store

extension TreePath: ExpressibleByStringLiteral {
    public init(stringLiteral text: String) { self.init(text) }
}

/// A replica on its own event loop, with async wrappers for its loop-confined calls.
final class TestReplica: Sendable {
    let path: String
    let loop: any EventLoop
    let service: ReplicaService
    let eventLog: EventLog
    private let group: MultiThreadedEventLoopGroup

    final class EventLog: Sendable {
        private let texts = Mutex<[String]>([])
        var all: [String] { texts.withLock { $0 } }
        func add(_ event: ReplicaLogEvent) { texts.withLock { $0.append("\(event)") } }
    }

    static func configuration() -> ReplicaConfiguration {
        ReplicaConfiguration(
            name: "one", peerURLs: ["http://localhost:2380"], clientURLs: ["http://localhost:2379"])
    }

    /// Returns when the replica is ready to serve clients.
    init(_ path: String, change: (inout ReplicaConfiguration) -> Void = { _ in }) async throws {
        var configuration = TestReplica.configuration()
        change(&configuration)
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let loop = group.next()
        let eventLog = EventLog()
        let published = loop.makePromise(of: Void.self)
        let data = DataDirectory(path: path)
        do {
            _ = try data.openForServing()
            let isNew = try !LogStore.hasIdentity(data.log)
            if isNew {
                let member = Member(id: MemberID(0x8e9e_05c5_2164_694d), peerURLs: configuration.peerURLs)
                try data.createLog(of: member.id, in: ClusterID(0xcdf8_1819_4e3a_8c32), initialMembers: [member])
            }
            service = try ReplicaService.open(
                data, configuration, isNew: isNew, on: loop, logEvent: { eventLog.add($0) },
                fail: { fatalError("\($0)") },
                onPublished: { published.succeed(()) })
        } catch {
            published.fail(error)
            try await group.shutdownGracefully()
            throw error
        }
        self.path = path
        self.group = group
        self.loop = loop
        self.eventLog = eventLog
        try await published.futureResult.get()
    }

    func onLoop<Value: Sendable>(_ body: @escaping @Sendable () -> Value) async throws -> Value {
        try await loop.submit(body).get()
    }

    func propose(_ command: Command) async -> ProposalResult {
        await withCheckedContinuation { continuation in
            loop.execute {
                self.service.propose(command, client: Array("1.2.3.4:5".utf8)) { continuation.resume(returning: $0) }
            }
        }
    }

    func change(_ command: MVCCCommand) async -> MVCCResult<MVCCOutcome> {
        await withCheckedContinuation { continuation in
            loop.execute {
                self.service.propose(command, client: Array("1.2.3.4:5".utf8)) { continuation.resume(returning: $0) }
            }
        }
    }

    /// Performs a write that must succeed.
    @discardableResult
    func write(
        _ operation: Command.Operation, _ path: TreePath, _ value: String = "",
        at location: SourceLocation = #_sourceLocation,
        change: (inout Command) -> Void = { _ in }
    ) async throws -> Event {
        var command = Command(operation, path)
        command.value = Array(value.utf8)
        change(&command)
        let result = await propose(command)
        guard case .applied(let event) = result else {
            Issue.record("\(result)", sourceLocation: location)
            throw Unexpected()
        }
        return event
    }

    func read(_ path: TreePath, recursive: Bool = false, quorum: Bool = false) async -> ReadResult {
        await withCheckedContinuation { continuation in
            loop.execute {
                self.service.read(path, recursive: recursive, quorum: quorum, encoder: TestEncoding()) {
                    continuation.resume(returning: $0)
                }
            }
        }
    }

    /// Returns nil if the key does not exist.
    func value(_ path: TreePath) async throws -> String? {
        switch await read(path).outcome {
        case .found(.file(let node)): return String(decoding: node.value, as: UTF8.self)
        case .rejected(.keyNotFound): return nil
        case let other:
            Issue.record("\(other)")
            throw Unexpected()
        }
    }

    /// Returns all nodes below `path` and the index at which they were read. The listing must be small enough to be
    /// built in memory.
    func everything(below path: TreePath = .root) async throws -> (nodes: [ListedNode], index: UInt64) {
        let result = await read(path, recursive: true)
        guard case .found(.directory(_, let nodes)) = result.outcome else { throw Unexpected() }
        return (nodes, result.index)
    }

    func status() async throws -> ReplicaStatus { try await onLoop { self.service.status } }

    func watch(_ path: TreePath, recursive: Bool = false, isStream: Bool = false, since: UInt64 = 0) async throws
        -> Sink
    {
        let sink = Sink()
        let token = try await onLoop {
            self.service.watch(path, recursive: recursive, isStream: isStream, since: since, sink: sink)
        }
        sink.token = token
        return sink
    }

    func stop() async throws {
        await withCheckedContinuation { continuation in
            loop.execute { self.service.stop { continuation.resume() } }
        }
        try await group.shutdownGracefully()
    }

    struct Unexpected: Error {}
}

/// Records the calls to a watch sink, in order.
///
/// `@unchecked Sendable`: `token` is set once, before any other thread reads it; the rest is protected by locks.
final class Sink: WatchSink, @unchecked Sendable {
    enum Call: Equatable, Sendable {
        case started(UInt64)
        case cleared(oldest: UInt64, index: UInt64)
        case event(Event, twice: Bool)
        case ended
        case unavailable(Unavailable)
    }

    var token = WatchToken(0)
    private let recorded = Mutex<[Call]>([])
    private let flushed = Mutex<Int>(0)

    var calls: [Call] { recorded.withLock { $0 } }
    /// The number of calls before the last flush.
    var flushedCount: Int { flushed.withLock { $0 } }

    var events: [Event] {
        calls.compactMap { if case .event(let event, _) = $0 { event } else { nil } }
    }

    func started(index: UInt64) { record(.started(index)) }
    func cleared(oldest: UInt64, index: UInt64) { record(.cleared(oldest: oldest, index: index)) }
    func push(_ event: SharedEvent, twice: Bool) { record(.event(event.event, twice: twice)) }
    func flushEvents() { flushed.withLock { $0 = calls.count } }
    func ended() { record(.ended) }
    func unavailable(_ reason: Unavailable) { record(.unavailable(reason)) }

    private func record(_ call: Call) { recorded.withLock { $0.append(call) } }
}

/// Waits until the condition holds, and records an issue on timeout.
func eventually(
    seconds: Double = 10, _ comment: Comment? = nil, at location: SourceLocation = #_sourceLocation,
    _ condition: () async throws -> Bool
) async throws {
    let end = ContinuousClock.now + .seconds(seconds)
    while ContinuousClock.now < end {
        if try await condition() { return }
        try await Task.sleep(for: .milliseconds(5))
    }
    if try await condition() { return }
    Issue.record(comment ?? "the condition did not hold within \(seconds) s", sourceLocation: location)
}

/// A lock-protected value shared between a test and its callbacks.
final class Shared<Value: Sendable>: Sendable {
    private let mutex: Mutex<Value>

    init(_ value: Value) { mutex = Mutex(value) }

    var value: Value { mutex.withLock { $0 } }

    @discardableResult
    func change<Result: Sendable>(_ body: (inout Value) -> Result) -> Result {
        mutex.withLock { value in
            var copy = value
            defer { value = copy }
            return body(&copy)
        }
    }
}

/// Encodes each node as a line with its depth, path and value.
struct TestEncoding: ListingEncoding {
    let client: [UInt8] = []

    func begin(_ directory: TreeNode?, at path: TreePath, into body: inout ByteBuffer) {
        body.writeString("\(path.text) \(directory?.created ?? 0)\n")
    }

    func add(_ line: ListedNode, into body: inout ByteBuffer) {
        body.writeString("\(line.depth) \(line.path.text) \(String(decoding: line.node.value, as: UTF8.self))\n")
    }

    func end(into body: inout ByteBuffer) { body.writeString("end\n") }
}
