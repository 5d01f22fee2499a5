import Codec
import NIOCore
import Raft
import ReplicaCore
import ReplicaRuntime
import SQLite
import StateTransfer
import TestSupport
import Testing
import V2Store

@Suite("A replica under load")
struct LoadTests {
    private let directory: TemporaryDirectory
    private var path: String { directory.file("data") }

    init() throws { directory = try TemporaryDirectory() }

    /// Proposes random commands, a few at a time, and compares the read cache with an in-memory model whenever both are
    /// at the same index. Confined to the event loop.
    private final class CacheChecker: @unchecked Sendable {
        let host: TestReplica
        private var generator: SeededGenerator
        private var model = KeyTree(table: MemoryNodeTable(), index: 3)
        private var remaining: Int
        private var inFlight = 0
        private let done: EventLoopPromise<Void>
        private(set) var compared = 0
        private(set) var listings = 0
        private(set) var differences: [String] = []

        init(_ host: TestReplica, seed: UInt64, commands: Int, done: EventLoopPromise<Void>) {
            self.host = host
            self.done = done
            generator = SeededGenerator(seed: seed)
            remaining = commands
        }

        private func path(maxDepth: Int) -> TreePath {
            var path = TreePath.root
            for _ in 0..<Int.random(in: 1...maxDepth, using: &generator) {
                path = path.child([[0x61], [0x62], [0x63], [0x5f, 0x68]].randomElement(using: &generator) ?? [0x61])
            }
            return path
        }

        func proposeMore() {
            while inFlight < 4, remaining > 0 {
                remaining -= 1
                inFlight += 1
                let operations: [Command.Operation] = [
                    .set, .set, .set, .create, .update, .delete, .compareAndDelete, .createInOrder,
                ]
                var command = Command(operations.randomElement(using: &generator) ?? .set, path(maxDepth: 3))
                command.value = [UInt8.random(in: 0x61...0x7a, using: &generator)]
                command.isRecursive = Int.random(in: 0..<2, using: &generator) == 0
                command.isDirectory = Int.random(in: 0..<5, using: &generator) == 0
                host.service.propose(command, client: []) { [self] result in
                    _ = model.apply(command, at: 0, watched: WatchedPaths())
                    if case .unavailable(let reason) = result { differences.append("\(reason)") }
                    for _ in 0..<3 { compare(path(maxDepth: 3)) }
                    compare(.root)
                    inFlight -= 1
                    if remaining == 0, inFlight == 0 { done.succeed(()) } else { proposeMore() }
                }
                let target = Int.random(in: 0..<4, using: &generator) == 0 ? .root : path(maxDepth: 3)
                let recursive = Int.random(in: 0..<2, using: &generator) == 0
                host.service.read(target, recursive: recursive, quorum: Int.random(in: 0..<2, using: &generator) == 0) {
                    [self] result in
                    if result.index == model.index { check(result.outcome, target, recursive) }
                    guard case .found(.directory(_, _)) = result.outcome, case .found(let getResult) = result.outcome
                    else {
                        return
                    }
                    host.service.cacheListing(ByteBuffer(string: "\(getResult)"), path: target, recursive: recursive)
                }
            }
        }

        private func check(_ outcome: ReadResult.Outcome, _ target: TreePath, _ recursive: Bool) {
            let expected = model.get(target, recursive: recursive)
            switch (outcome, expected) {
            case (.found(let one), .success(let two)) where one == two: compared += 1
            case (.rejected(let one), .failure(let two)) where one == two: compared += 1
            default: differences.append("read \(target.text): \(outcome), not \(expected)")
            }
        }

        private func compare(_ target: TreePath) {
            guard host.service.status.keysIndex == model.index else { return }
            for recursive in [false, true] {
                guard let cached = host.service.cached(target, recursive: recursive) else { continue }
                let expected = model.get(target, recursive: recursive)
                switch (cached, expected) {
                case (.file(let node), .success(.file(let other))) where node == other: compared += 1
                case (.listing(let body), .success(let getResult)) where String(buffer: body.buffer) == "\(getResult)":
                    listings += 1
                default:
                    differences.append(
                        "index \(model.index), \(target.text), recursive \(recursive): \(cached), not \(expected)")
                }
            }
        }
    }

    @Test("The read cache matches the tree at every index", arguments: Soak.seeds(1, soak: 4))
    func readCacheMatchesTreeAtEveryIndex(seed: UInt64) async throws {
        let host = try await TestReplica(path)
        let done = host.loop.makePromise(of: Void.self)
        let checker = CacheChecker(host, seed: seed, commands: 600, done: done)
        host.loop.execute { checker.proposeMore() }
        try await done.futureResult.get()
        let (compared, listings, differences) = try await host.onLoop {
            (checker.compared, checker.listings, checker.differences)
        }
        #expect(differences.prefix(3) == [], "seed \(seed)")
        #expect(compared > 100 && listings > 10, "seed \(seed): \(compared) and \(listings) were compared")
        try await host.stop()
    }

    @Test("A backup under load verifies and contains every write acknowledged before the request")
    func backupUnderLoadContainsAllAcknowledgedWrites() async throws {
        let host = try await TestReplica(path)
        let acknowledged = Shared<UInt64>(0)
        let shouldStop = Shared<Bool>(false)
        let writers = (0..<4).map { writer in
            Task {
                var number = 0
                while !shouldStop.value {
                    number += 1
                    let event = try await host.write(.set, TreePath("/w\(writer)/k\(number % 200)"), "\(number)")
                    acknowledged.change { $0 = max($0, event.index) }
                }
            }
        }
        try await eventually { acknowledged.value > 200 }
        let finish = Finish()
        for _ in 0..<3 {
            let known = acknowledged.value
            let (source, hash) = try await withCheckedThrowingContinuation {
                (continuation: CheckedContinuation<(CopySource, String), any Error>) in
                host.loop.execute {
                    host.service.backup { result in
                        if case .success(let copy) = result { finish.done = copy.done }
                        continuation.resume(with: result.map { ($0.source, $0.stateHash) }.mapError { $0 as any Error })
                    }
                }
            }
            let copies = try TemporaryDirectory()
            defer { withExtendedLifetime(copies) {} }
            let path = copies.file("backup.db")
            try Files.write(try source.read(0, Int(source.size)), to: path)
            let manifest = try BackupFile.verify(path)
            #expect(manifest.keysIndex >= known)
            #expect(manifest.stateHash == hash && manifest.member == MemberID(0x8e9e_05c5_2164_694d))
            try await host.onLoop { finish.done?() }
        }
        let soFar = acknowledged.value
        try await eventually { acknowledged.value > soFar }
        shouldStop.change { $0 = true }
        for writer in writers { try await writer.value }
        try await host.stop()
    }

    /// `@unchecked Sendable`: accessed only on the replica's event loop.
    private final class Finish: @unchecked Sendable {
        var done: (() -> Void)?
    }

    @Test("Proposals complete in log order")
    func proposalsCompleteInLogOrder() async throws {
        let host = try await TestReplica(path)
        let indexes = Shared<[UInt64]>([])
        let done = host.loop.makePromise(of: Void.self)
        host.loop.execute {
            for number in 0..<300 {
                host.service.propose(Command(.set, TreePath("/k\(number)")), client: []) { result in
                    guard case .applied(let event) = result else { return }
                    let count = indexes.change {
                        $0.append(event.index)
                        return $0.count
                    }
                    if count == 300 { done.succeed(()) }
                }
            }
        }
        try await done.futureResult.get()
        #expect(indexes.value == Array(4...303))
        try await host.stop()
    }
}
