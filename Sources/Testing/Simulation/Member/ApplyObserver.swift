import Codec
import MVCC
import Raft
import ReplicaCore
import StateStore
import StorageFiles
import V2Store

/// Shows the outcome of each entry that one process applies to the checkers, and plants bugs in it.
final class ApplyObserver {
    private let loop: SimulatedLoop
    private var unflushedDeletions: [(index: Index, hash: StateHash)] = []

    private var world: World { loop.world }

    init(_ loop: SimulatedLoop) { self.loop = loop }

    func apply(_ entry: LogEntry, to machine: StateMachine, on member: SimulatedMember) throws(StorageError)
        -> AppliedOutcome
    {
        // Members disagree about which deletions are large.
        let large = Int((entry.index.value &+ loop.id.value) % 4)
        machine.largeDeletionLimit = large == 0 ? nil : LargeDeletionLimit(RangeLimit(keys: large))
        let outcome = try applyOrDiverge(entry, to: machine)
        if !machine.largeDeletions.isEmpty { world.count("large deletions") }
        if let reference = loop.host.reference {
            reference.apply(entry, for: member)
        } else {
            world.applied(entry, outcome, to: machine, on: member)
            let hash = exactHash(of: machine, after: entry, outcome)
            world.checks.applied(entry, hash: hash, by: loop.id)
            if machine.isRecording { world.checks.history.applied(entry, outcome, hash: hash) }
        }
        return world.settings.plantedBug?.distort(outcome) ?? outcome
    }

    /// The state hash without the keys of large deletions that are not flushed, which it takes from the model.
    private func exactHash(of machine: StateMachine, after entry: LogEntry, _ outcome: AppliedOutcome) -> StateHash {
        unflushedDeletions.removeAll { $0.index <= machine.flushed.index }
        if !machine.largeDeletions.isEmpty {
            unflushedDeletions.append(
                (entry.index, world.checks.revisions.hashOfOmittedDeletions(at: entry.index, outcome)))
        }
        var hash = machine.state.hash
        for deletion in unflushedDeletions { hash.subtract(deletion.hash) }
        return hash
    }

    /// Applies an entry. The diverging host grants a lease instead of applying the first leader's empty entry, which
    /// only the state comparison can detect.
    private func applyOrDiverge(_ entry: LogEntry, to machine: StateMachine) throws(StorageError) -> AppliedOutcome {
        guard entry.payload.kind == EntryKind.empty.rawValue, entry.index.value == UInt64(world.settings.members + 1),
            world.settings.divergingHost == world.hostIndex(of: loop.id)
        else { return try machine.apply(entry) }
        var planted = entry
        planted.payload = MVCCCodec.encode(.grant(lease: 99, seconds: 60), time: 0, client: [], request: 0)
        _ = try machine.apply(planted)
        return .nothing
    }

}
