import Background
import DequeModule
import Raft
import ReplicaCore
import StateStore
import Synchronization
import V2Store

/// Passes write buffers to the flush thread when the log has their entries, and the results back to the apply thread.
///
/// The flush thread itself never waits for the log, which may need its checkpoints to free space.
final class FlushHandoff: Sendable {
    private let inbox: Inbox<FlushWorker.Item>
    private let gate = Mutex(FlushGate())
    /// The result of `StateWriter.write` for each committed buffer that the apply thread has not collected yet.
    private let commits = Mutex<Deque<StateHash>>([])
    /// Whether the flush thread retries a failed write, and `StateQueue.setFlushStall`.
    private let stalls = Mutex<(isRetrying: Bool, reason: Unavailable?)>((false, nil))
    /// Notified when `commits` grows or `stalls` changes.
    private let changed = Condition()

    init(to inbox: Inbox<FlushWorker.Item>) { self.inbox = inbox }

    func submit(_ buffer: WriteBuffer) { updateGate { $0.add(buffer) } }
    func allow(upTo index: Index) { updateGate { $0.open(upTo: index) } }
    func discardBuffer() { updateGate { $0.discard() } }

    /// Submits under the lock, so that no buffer can follow the swap for which it was discarded.
    private func updateGate(_ change: (inout FlushGate) -> Void) {
        gate.withLock { gate in
            change(&gate)
            if let buffer = gate.take() { inbox.submit(.write(buffer)) }
        }
    }

    func recordCommit(_ removedHash: StateHash) {
        commits.withLock { $0.append(removedHash) }
        changed.notifyAll()
    }

    func takeCommit() -> StateHash? { commits.withLock { $0.popFirst() } }
    func discardCommits() { commits.withLock { $0.removeAll() } }

    /// Blocks until `takeCommit` has a result or flushing is stalled. A buffer must have been submitted.
    func waitForCommit() { changed.wait { commits.withLock { !$0.isEmpty } || stall != nil } }

    /// The reason why callers must not wait for a flush, if any.
    var stall: Unavailable? { stalls.withLock { $0.reason ?? ($0.isRetrying ? .diskFull : nil) } }

    func setStall(_ reason: Unavailable?) {
        stalls.withLock { $0.reason = reason }
        changed.notifyAll()
    }

    /// Returns the previous value.
    @discardableResult
    func setRetrying(_ isRetrying: Bool) -> Bool {
        defer { changed.notifyAll() }
        return stalls.withLock { exchange(&$0.isRetrying, with: isRetrying) }
    }
}
