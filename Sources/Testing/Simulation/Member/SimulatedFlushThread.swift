import Codec
import Raft
import ReplicaCore
import StateStore
import StorageFiles

/// The flush thread. Each step flushes one write buffer, and checkpoints if that is due or requested.
final class SimulatedFlushThread {
    private let loop: SimulatedLoop
    private var buffer: WriteBuffer?
    private var gate = FlushGate()
    private let logThread: SimulatedLogThread
    private(set) var isBlocked = false
    private var isScheduled = false
    private var wantsCheckpoint = false
    /// The indexes up to which the replica waits for a flush, in order.
    private var awaited: [Index] = []
    private(set) var isDiskFull = false

    init(_ loop: SimulatedLoop, _ logThread: SimulatedLogThread) {
        self.loop = loop
        self.logThread = logThread
    }

    func allowFlush(upTo index: Index) {
        gate.open(upTo: loop.world.settings.plantedBug == .flushAheadOfLog ? Index(.max) : index)
    }

    func requestFlush(upTo index: Index) {
        awaited.append(index)
        schedule(after: 1_000)
    }

    func requestCheckpoint() {
        wantsCheckpoint = true
        schedule(after: 1_000)
    }

    /// Called when a snapshot replaces the state.
    func discardBuffer() {
        gate.discard()
        buffer = nil
        report(isDiskFull: false)
    }

    func schedule(after microseconds: UInt64) {
        guard !isScheduled else { return }
        isScheduled = true
        loop.run(after: microseconds) { [self] (member) throws(StorageError) in
            try step(member.stateMachine, member.stateWriter, member.archiver)
        }
    }

    private func step(_ machine: StateMachine, _ writer: StateWriter, _ archiver: SimulatedArchiver?) throws(StorageError) {
        isScheduled = false
        isBlocked = loop.host.hungFiles.contains(.state)
        guard !isBlocked else { return schedule(after: 100_000) }
        do {
            try flush(machine, writer, archiver)
            try maintain(writer)
        } catch .diskFull {
            writer.thaw(because: "the disk is full")
            if try writer.reclaimSpace() { loop.post(.stateDurable(writer.durable.index)) }
            if buffer != nil { report(isDiskFull: true) }
            schedule(after: 250_000)
        } catch { throw error }
        if machine.hasChanges || machine.isFlushing { schedule(after: 200_000) }
    }

    private func flush(_ machine: StateMachine, _ writer: StateWriter, _ archiver: SimulatedArchiver?) throws(StorageError) {
        if let frozen = machine.freeze() { gate.add(frozen) }
        if buffer == nil { buffer = gate.take() }
        if let buffer {
            logThread.checkFlush(upTo: buffer.state.applied.index)
            let removedHash = if let archiver { try archiver.write(buffer, to: writer) } else { try writer.write(buffer) }
            discardBuffer()
            _ = machine.completeFlush(removedHash: removedHash)
        }
        while let index = awaited.first, index <= machine.flushed.index {
            awaited.removeFirst()
            loop.post(.flushed)
        }
    }

    private func maintain(_ writer: StateWriter) throws(StorageError) {
        if loop.random.happens(50), try writer.compactStep(maxChanges: 1 + loop.random.below(100)) {
            loop.world.count("MVCC compaction slices")
        }
        if loop.random.happens(20), try writer.vacuumStep(isIdle: true) { loop.world.count("vacuum steps") }
        if loop.random.happens(5), try writer.truncateWAL() {
            loop.post(.stateDurable(writer.durable.index, isIdle: loop.random.happens(50)))
        }
        if try writer.checkpointIfDue(force: wantsCheckpoint || loop.random.happens(10)) {
            wantsCheckpoint = false
            loop.post(.stateDurable(writer.durable.index))
        } else if wantsCheckpoint {
            schedule(after: 100_000)
        }
    }

    private func report(isDiskFull isFull: Bool) {
        if isFull != isDiskFull { loop.post(.writeStalled(.state, isFull ? .diskFull : nil)) }
        isDiskFull = isFull
    }
}
