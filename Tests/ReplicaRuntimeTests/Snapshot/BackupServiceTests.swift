import Codec
import ReplicaCore
import TestSupport
import Testing

@testable import ReplicaRuntime

@Suite("Backups on a running replica")
struct BackupServiceTests {
    @Test(
        "A pending backup fails with the cause of the write stall",
        arguments: [(WriteStall.diskFull, Unavailable.diskFull), (.locked, .filesLocked), (.removed, .filesRemoved)])
    func pendingBackupFailsWithCauseOfStall(stall: WriteStall, expected: Unavailable) async throws {
        let directory = try TemporaryDirectory()
        let host = try await TestReplica(directory.file("data"))
        let failure = Shared<Unavailable?>(nil)
        // All in one turn of the loop, so that the backup is still waiting for its flush.
        try await host.onLoop {
            host.service.backup { result in
                if case .failure(let reason) = result { failure.change { $0 = reason } }
            }
            host.service.replica.receive([.writeStalled(.state, stall), .writeStalled(.state, nil)])
        }
        try await eventually { failure.value != nil }
        #expect(failure.value == expected)
        try await host.stop()
        withExtendedLifetime(directory) {}
    }
}
