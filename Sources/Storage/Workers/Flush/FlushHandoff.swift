import Raft
import ReplicaCore
import StateStore
import Synchronization
import V2Store

/// Passes write buffers to the flush thread when the log has their entries, and the results back to the apply thread.
///
/// The flush thread itself never waits for the log, which may need its checkpoints to free space.
///
/// `@unchecked Sendable`: the host is callable from any thread.
final class FlushHandoff: @unchecked Sendable {
    private let host: any WorkerHost
    private let gate = Mutex(FlushGate())
    /// The result of `StateWriter.write`, until the apply thread collects it.
    private let commit = Mutex<StateHash?>(nil)
    /// Whether the flush thread retries a failed write, and `StateQueue.setFlushStall`.
    private let stalls = Mutex<(isRetrying: Bool, reason: Unavailable?)>((false, nil))
    private let swapPending = Atomic<Bool>(false)

    init(host: any WorkerHost) { self.host = host }

    func submit(_ buffer: WriteBuffer) { updateGate { $0.add(buffer) } }
    func allow(upTo index: Index) { updateGate { $0.open(upTo: index) } }

    /// Submits under the lock, so that no buffer can follow the swap for which it was discarded.
    private func updateGate(_ change: (inout FlushGate) -> Void) {
        gate.withLock { gate in
            change(&gate)
            if let buffer = gate.take() { host.submit(toFlush: .write(buffer)) }
        }
    }

    func recordCommit(_ removedHash: StateHash) {
        let earlier = commit.withLock { exchange(&$0, with: removedHash) }
        precondition(earlier == nil, "flush: only one write buffer is flushed at a time")
        host.wake(.apply)
    }

    func takeCommit() -> StateHash? { commit.withLock { $0.take() } }

    /// Whether the staged snapshot has yet to replace the state database.
    var isSwapPending: Bool { swapPending.load(ordering: .acquiring) }

    /// The caller must have closed its readers.
    func requestSwap() {
        precondition(!isSwapPending, "flush: only one snapshot is installed at a time")
        updateGate { $0.discard() }
        swapPending.store(true, ordering: .releasing)
        host.submit(toFlush: .swap)
    }

    func completeSwap() {
        // It belongs to the old file.
        _ = takeCommit()
        swapPending.store(false, ordering: .releasing)
        host.wake(.apply)
    }

    /// The reason why callers must not wait for a flush, if any.
    var stall: Unavailable? { stalls.withLock { $0.reason ?? ($0.isRetrying ? .diskFull : nil) } }

    func setStall(_ reason: Unavailable?) {
        stalls.withLock { $0.reason = reason }
        host.wake(.apply)
    }

    /// Returns the previous value.
    @discardableResult
    func setRetrying(_ isRetrying: Bool) -> Bool {
        defer { host.wake(.apply) }
        return stalls.withLock { exchange(&$0.isRetrying, with: isRetrying) }
    }
}
