import Background
import Codec
import Glibc
import MVCC
import NIOPosix
import Raft
import StateStore
import StateTransfer
import StorageFiles
import TestSupport
import Testing

@testable import ReplicaRuntime
@testable import Workers

@Suite("The flush thread")
struct FlushWorkerTests {
    private func makeWorker(_ store: StateWriter, in data: DataDirectory) throws -> (FlushWorker, ThreadHost) {
        let environment = WorkerEnvironment(
            path: data.path, maxV2Events: 10, fileLock: StateFileLock(),
            mailbox: try LoopMailbox(loop: MultiThreadedEventLoopGroup.singleton.next(), deliver: { _ in }),
            logEvent: { _ in }, fail: { fatalError("\($0)") })
        let host = ThreadHost(environment)
        return (FlushWorker(store: store, environment.settings, host: host), host)
    }

    @Test func vacuumRequestsAreCompletedWhenFlushingStalls() async throws {
        let directory = try TemporaryDirectory()
        let data = DataDirectory(path: directory.file("data"))
        _ = try data.openForServing()
        let (worker, host) = try makeWorker(StateWriter(data.stateDatabase, maxV2Events: 10), in: data)
        let completed = Shared(0)
        worker.vacuum(after: 0) { completed.change { $0 += 1 } }
        // The thread stalls before it handles the request, as behind a write to a full disk.
        try #require(unlink(data.stateDatabase + "-shm") == 0)
        let thread = host.start(worker)
        try await eventually(seconds: 60) { completed.value == 1 }
        #expect(worker.isStalled)

        worker.vacuum(after: 0) { completed.change { $0 += 1 } }
        #expect(completed.value == 2)
        worker.beginShutdown()
        worker.submit(.stop)
        thread.join()
        withExtendedLifetime(directory) {}
    }

    @Test func defragmentationDropsThePinsOfCompactedRevisions() async throws {
        let directory = try TemporaryDirectory()
        let data = DataDirectory(path: directory.file("data"))
        _ = try data.openForServing()
        let store = try StateWriter(data.stateDatabase, maxV2Events: 10)
        let machine = try StateMachine(reader: store.reader(), maxV2Events: 10)
        for index: UInt64 in 1...3 {
            let payload = MVCCCodec.encode(
                index < 3 ? .operation(.put(PutRequest(key: [1], value: [1]))) : .compact(revision: 3), time: 1,
                client: [],
                request: index)
            _ = try machine.apply(LogEntry(index: Index(index), term: 1, payload: payload))
        }
        try store.write(#require(machine.freeze()))
        let (worker, host) = try makeWorker(store, in: data)
        worker.revisionPins.hold(2)
        let thread = host.start(worker)
        let failure = await withCheckedContinuation { continuation in
            worker.erase(isClient: true) { continuation.resume(returning: $0) }
        }
        #expect(failure == nil && !worker.revisionPins.isAvailable(2) && worker.compactionReport.deletedRows == 1)
        worker.beginShutdown()
        worker.submit(.stop)
        thread.join()
        withExtendedLifetime(directory) {}
    }
}
