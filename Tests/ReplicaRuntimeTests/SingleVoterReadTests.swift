import NIOCore
import NIOPosix
import ReplicaCore
import StateStore
import StorageFiles
import TestSupport
import Testing
import V2Store

@testable import ReplicaRuntime

@Suite("A single voter that has just become the leader", .serialized)
struct SingleVoterReadTests {
    private let directory: TemporaryDirectory

    init() throws { directory = try TemporaryDirectory() }

    /// After a crash, or after the other of two members has removed itself, the log can hold entries that are committed
    /// and perhaps acknowledged, but not known to be.
    @Test(
        "A quorum read waits until the opening entry, and thus every acknowledged write, is applied",
        arguments: 1...Soak.count(2, soak: 5))
    func quorumReadWaitsForOpeningEntry(round: Int) async throws {
        let host = try await TestReplica(directory.file("data"))
        try await host.write(.set, "/key", "old")
        try await eventually { try isFlushed(of: DataDirectory(path: host.path)) }
        let crashed = DataDirectory(path: directory.file("crashed"))
        let source = DataDirectory(path: host.path)
        try FileOperations.makeDirectories(crashed.member)
        // Copy the old state database, then a log that has one more write.
        for suffix in ["", "-wal"] {
            try Files.write(try Files.read(source.stateDatabase + suffix), to: crashed.stateDatabase + suffix)
        }
        try await host.write(.set, "/key", "new")
        for suffix in ["-wal", ""] { try Files.write(try Files.read(source.log + suffix), to: crashed.log + suffix) }
        try await host.stop()

        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let loop = group.next()
        let read = loop.makePromise(of: ReadResult.self)
        _ = try crashed.openForServing()
        @Sendable func readFromNewLeader(_ service: ReplicaService) {
            var hasRead = false
            service.replica.observeUpdates { [unowned service] in
                guard service.status.isLeader, !hasRead else { return }
                hasRead = true
                service.read("/key", recursive: false, quorum: true) { read.succeed($0) }
            }
        }
        let service = try ReplicaService.open(
            crashed, TestReplica.configuration(), on: loop, logEvent: { _ in }, fail: { fatalError("\($0)") },
            onStart: readFromNewLeader, onPublished: {})
        guard case .found(.file(let node)) = try await read.futureResult.get().outcome else {
            Issue.record("nothing was read")
            return
        }
        #expect(String(decoding: node.value, as: UTF8.self) == "new", "round \(round)")
        let stopped = loop.makePromise(of: Void.self)
        loop.execute { service.stop { stopped.succeed(()) } }
        try await stopped.futureResult.get()
        try await group.shutdownGracefully()
    }

    private func isFlushed(of directory: DataDirectory) throws -> Bool {
        let reader = try StateReader(path: directory.stateDatabase, as: .reader)
        defer { reader.close() }
        return try reader.node(at: "/key") != nil
    }
}
