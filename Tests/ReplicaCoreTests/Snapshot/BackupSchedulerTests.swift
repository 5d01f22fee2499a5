import Codec
import Raft
import Testing

@testable import ReplicaCore

@Suite("Backup scheduler")
struct BackupSchedulerTests {
    private var scheduler = BackupScheduler()
    private let results = Shared<[String]>([])

    private mutating func requestBackup(_ name: String) -> UInt64? {
        scheduler.requestBackup { [results] result in
            let outcome = if case .failure(let reason) = result { "\(reason)" } else { "copy" }
            results.change { $0.append("\(name) \(outcome)") }
        }
    }

    private func perform(_ callbacks: [DeferredCallback?]) { for case .other(let body) in callbacks { body() } }

    private mutating func completeCopy(_ job: BackupScheduler.Job) -> DeferredCallback? {
        scheduler.copyCompleted(
            job, .success(BackupCopy(source: CopySource(size: 0, read: { _, _ in [] }, close: {}), stateHash: "") {}))
    }

    private func unwrap<Value>(_ value: Value?, at location: SourceLocation = #_sourceLocation) throws -> Value {
        try #require(value, sourceLocation: location)
    }

    private mutating func nextCopy() -> BackupScheduler.Job? {
        if case .copy(let job) = scheduler.next() { job } else { nil }
    }
    private mutating func nextIsFlush() -> Bool { if case .flush = scheduler.next() { true } else { false } }

    @Test("Copies run one at a time, snapshots come before backups, and only one backup is on disk")
    mutating func copiesRunOneAtATimeWithSnapshotsFirst() throws {
        #expect(requestBackup("a") != nil && requestBackup("b") != nil)
        #expect(nextIsFlush())
        scheduler.requestSnapshot(for: MemberID(7))
        scheduler.requestSnapshot(for: MemberID(7))
        #expect(nextCopy() == nil)
        let first = try unwrap(scheduler.flushCompleted())
        #expect(nextCopy() == nil && scheduler.flushCompleted() == nil)
        perform([completeCopy(first)])
        #expect(results.value == ["a copy"])
        let forMember = try unwrap(nextCopy())
        guard case .snapshot(MemberID(7)) = forMember.purpose else { return #expect(Bool(false)) }
        _ = scheduler.copyCompleted(forMember, .failure(.stopped))
        #expect(!nextIsFlush(), "the first client still has its file")
        scheduler.backupSent()
        #expect(nextIsFlush())
        let second = try unwrap(scheduler.flushCompleted())
        #expect(second.number != first.number)
        perform([scheduler.copyCompleted(second, .failure(.diskFull))])
        #expect(results.value == ["a copy", "b diskFull"])
        #expect(!nextIsFlush() && nextCopy() == nil)
    }

    @Test("A withdrawn backup leaves the queue and cancels its copy")
    mutating func withdrawnBackupFreesQueueSlotAndCancelsCopy() throws {
        let first = try unwrap(requestBackup("first"))
        #expect(nextIsFlush())
        let waiting = try (0..<4).map { try unwrap(requestBackup("\($0)")) }
        scheduler.withdraw(waiting[0])
        #expect(requestBackup("instead") != nil)
        let job = try unwrap(scheduler.flushCompleted())
        #expect(!job.cancellation.isCancelled)
        scheduler.withdraw(first)
        #expect(job.cancellation.isCancelled)
        #expect(!nextIsFlush(), "its thread has not ended yet")
        perform([completeCopy(job)])
        #expect(results.value.isEmpty)
        #expect(nextIsFlush())
        scheduler.withdraw(waiting[1])
        #expect(scheduler.flushCompleted() == nil && nextIsFlush())
    }

    @Test("A full disk fails all backups but keeps the queued snapshots")
    mutating func fullDiskFailsBackupsButKeepsSnapshots() throws {
        _ = requestBackup("a")
        _ = requestBackup("b")
        #expect(nextIsFlush())
        scheduler.requestSnapshot(for: MemberID(7))
        perform(scheduler.failBackups(.diskFull))
        #expect(results.value == ["a diskFull", "b diskFull"])
        #expect(scheduler.flushCompleted() == nil)
        #expect(nextCopy() != nil)
    }
}
