import Background
import Glibc
import NIOPosix
import StateStore
import StateTransfer
import StorageFiles
import TestSupport
import Testing

@testable import ReplicaRuntime

@Suite("The flush thread")
struct FlushWorkerTests {
    @Test func vacuumRequestsAreCompletedWhenFlushingStalls() async throws {
        let directory = try TemporaryDirectory()
        let data = DataDirectory(path: directory.file("data"))
        _ = try data.openForServing()
        let worker = FlushWorker(
            store: try StateWriter(data.stateDatabase, historyEvents: 10), directory: data.path, historyEvents: 10,
            fileLock: StateFileLock(),
            mailbox: try LoopMailbox(loop: MultiThreadedEventLoopGroup.singleton.next(), deliver: { _ in }),
            logEvent: { _ in }, fail: { fatalError("\($0)") })
        let completed = Shared(0)
        worker.vacuum(after: 0) { completed.change { $0 += 1 } }
        // The thread stalls before it handles the request, as behind a write to a full disk.
        try #require(unlink(data.stateDatabase + "-shm") == 0)
        let thread = WorkerThread(name: "flush") { worker.run() }
        try await eventually(seconds: 60) { completed.value == 1 }
        #expect(worker.isStalled)

        worker.vacuum(after: 0) { completed.change { $0 += 1 } }
        #expect(completed.value == 2)
        worker.beginShutdown()
        worker.submit(.stop)
        thread.join()
        withExtendedLifetime(directory) {}
    }
}
