import NIOCore
import ReplicaCore
import ReplicaRuntime
import TestSupport
import Testing
import V2Store

/// A callback may re-enter the service immediately, as a client connection does when it closes during a write.
@Suite("Re-entering the service from callbacks")
struct ReentrancyTests {
    private let directory: TemporaryDirectory

    init() throws { directory = try TemporaryDirectory() }

    @Test(
        "Sinks and completion handlers may watch, cancel, propose, withdraw and read during a callback",
        arguments: 1...4)
    func callbacksMayReenterService(seed: UInt64) async throws {
        let host = try await TestReplica(directory.file("data"))
        let clients = ReentrantClients(host.service, seed: seed)
        try await host.onLoop { clients.begin() }
        // Alternate between single events and bursts.
        for round in 0..<40 {
            if round.isMultiple(of: 2) {
                try await host.write(.set, TreePath("/w/\(round % 5)"))
            } else {
                await withTaskGroup(of: Void.self) { group in
                    for number in 0..<20 {
                        group.addTask { _ = await host.propose(Command(.set, TreePath("/w/\(number % 5)"))) }
                    }
                }
            }
        }
        try await eventually("all requests complete") { try await host.onLoop { clients.pendingCount == 0 } }
        let violations = try await host.onLoop { clients.violations }
        #expect(violations.isEmpty, "seed \(seed)")
        let (callbackCount, callCounts) = try await host.onLoop { (clients.callbackCount, clients.callCounts) }
        #expect(
            callbackCount > 500 && callCounts.allSatisfy { $0 > 10 },
            "seed \(seed): \(callbackCount) callbacks, \(callCounts) calls")
        let (received, last) = try await host.onLoop {
            (clients.persistentSinks.map(\.indices), host.service.status.keysIndex)
        }
        #expect(received.count == 5)
        for indices in received {
            let first = try #require(indices.first)
            #expect(indices == Array(first...last), "in order, none twice, none missing; seed \(seed)")
        }
        try await host.stop()
    }

    @Test("Stopping completes all requests and ends all watches, even if their callbacks re-enter the service")
    func stopCompletesRequestsAndEndsWatchesDespiteReentry() async throws {
        let host = try await TestReplica(directory.file("data"))
        let clients = ReentrantClients(host.service, seed: 7)
        try await host.onLoop {
            clients.begin()
            for number in 0..<50 { clients.propose(TreePath("/w/\(number)")) }
        }
        try await host.stop()
        #expect(clients.violations.isEmpty)
        #expect(clients.pendingCount == 0)
    }

    @Test("A withdrawn request does not complete, and is not applied if it was not yet in the log")
    func withdrawnRequestIsNotCompletedOrApplied() async throws {
        let host = try await TestReplica(directory.file("data"))
        let completed = Shared(0)
        let kept = try await host.onLoop { [host] in
            // Within this event-loop tick, all proposals but the first wait in the batch.
            let tokens = (0..<8).map { number in
                host.service.propose(Command(.set, TreePath("/k\(number)")), client: []) { _ in
                    completed.change { $0 += 1 }
                }
            }
            for token in tokens.dropFirst(4) { host.service.withdraw(token) }
            host.service.withdraw(tokens[7])
            host.service.withdraw(
                host.service.read("/k0", recursive: false, quorum: false) { _ in completed.change { $0 += 100 } })
            return Array(tokens.prefix(4))
        }
        try await host.write(.set, "/last")
        #expect(completed.value == 4)
        #expect(try await host.everything().nodes.map(\.path) == ["/k0", "/k1", "/k2", "/k3", "/last"])
        // Withdrawing a completed request has no effect.
        try await host.onLoop { for token in kept { host.service.withdraw(token) } }
        #expect(try await host.onLoop { host.service.counters.proposalsPending } == 0)
        try await host.stop()
    }
}

/// Sinks and completion handlers that make random calls to the replica from within its callbacks.
///
/// `@unchecked Sendable`: accessed only on the replica's event loop, or after the loop has ended.
private final class ReentrantClients: @unchecked Sendable {
    final class ReentrantSink: WatchSink {
        unowned let clients: ReentrantClients
        let isPersistent: Bool
        let isStream: Bool
        var token = WatchToken(0)
        var isCancelled = false
        var isDone = false
        var indices: [UInt64] = []

        init(_ clients: ReentrantClients, isPersistent: Bool, isStream: Bool) {
            self.clients = clients
            self.isPersistent = isPersistent
            self.isStream = isStream
        }

        func started(index: UInt64) { record("started") }
        func cleared(oldest: UInt64, index: UInt64) { record("cleared") }

        func push(_ event: SharedEvent, twice: Bool) {
            if !isStream, !indices.isEmpty { clients.violations.append("a one-shot watch got two events") }
            indices.append(event.event.index)
            record("event")
        }

        func flushEvents() { record("flush") }

        func ended() {
            record("ended")
            isDone = true
        }

        func unavailable(_ reason: Unavailable) { record("unavailable") }

        private func record(_ name: String) {
            if isCancelled || isDone { clients.violations.append("\(name) after the end") }
            clients.callbackCount += 1
            clients.reenter()
        }
    }

    private let service: ReplicaService
    private var generator: SeededGenerator
    private var sinks: [ReentrantSink] = []
    var violations: [String] = []
    var callbackCount = 0
    var pendingCount = 0
    /// The number of calls of each kind.
    var callCounts = [0, 0, 0, 0]
    private let maxCalls = 2000

    init(_ service: ReplicaService, seed: UInt64) {
        self.service = service
        generator = SeededGenerator(seed: seed)
    }

    var persistentSinks: [ReentrantSink] { sinks.filter(\.isPersistent) }

    func begin() {
        for _ in 0..<5 { watch(isPersistent: true, isStream: true) }
        for number in 0..<20 { watch(isPersistent: false, isStream: !number.isMultiple(of: 3)) }
    }

    private func watch(isPersistent: Bool, isStream: Bool) {
        let sink = ReentrantSink(self, isPersistent: isPersistent, isStream: isStream)
        sinks.append(sink)
        sink.token = service.watch("/w", recursive: true, isStream: isStream, since: 0, sink: sink)
    }

    func propose(_ path: TreePath) {
        pendingCount += 1
        var isCompleted = false
        let token = service.propose(Command(.set, path), client: []) { [self] _ in
            if isCompleted { violations.append("completed twice") }
            isCompleted = true
            pendingCount -= 1
            reenter()
        }
        // Sometimes the client disconnects immediately.
        if !isCompleted, Int.random(in: 0..<8, using: &generator) == 0 {
            service.withdraw(token)
            pendingCount -= 1
            isCompleted = true
        }
    }

    private func read() {
        pendingCount += 1
        let isQuorum = Bool.random(using: &generator)
        service.read("/w/1", recursive: false, quorum: isQuorum) { [self] _ in
            pendingCount -= 1
            reenter()
        }
    }

    fileprivate func reenter() {
        guard callCounts.reduce(0, +) < maxCalls else { return }
        let call = Int.random(in: 0..<8, using: &generator)
        switch call {
        case 0:
            callCounts[0] += 1
            watch(isPersistent: false, isStream: Bool.random(using: &generator))
        case 1, 2:
            // Cancel this sink or another one, for which the same event may be queued.
            let others = sinks.filter { !$0.isPersistent && !$0.isCancelled }
            guard let sink = others.randomElement(using: &generator) else { return }
            callCounts[1] += 1
            sink.isCancelled = true
            service.cancel(sink.token)
        case 3:
            callCounts[2] += 1
            propose(TreePath("/w/\(Int.random(in: 0..<5, using: &generator))"))
        case 4:
            callCounts[3] += 1
            read()
        default: break
        }
    }
}
