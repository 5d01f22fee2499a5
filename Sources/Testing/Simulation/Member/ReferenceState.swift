import Codec
import Raft
import StateStore
import StorageFiles

/// The state that a member with a stale page would have without it.
///
/// Such a member may be the first to apply an entry, and may get a wrong outcome. The checkers get the right one from
/// here.
final class ReferenceState {
    private let machine: StateMachine

    /// - Parameter bytes: The sound state database, without a WAL.
    init(_ bytes: [UInt8], of id: MemberID) throws(StorageError) {
        let path = "/sim/reference/\(id)"
        try FileOperations.remove(path)
        guard SimulatedDisk.files.append(path, bytes) else { throw .failed("cannot write \(path)") }
        machine = try StateMachine(reader: StateReader(path: path, as: .immutable), maxV2Events: World.maxV2Events)
    }

    /// Ignores an entry that the member applies again after a restart, or to a snapshot.
    func apply(_ entry: LogEntry, for member: SimulatedMember) {
        guard entry.index == machine.applied.index.next else { return }
        let world = member.loop.world
        do { world.applied(entry, try machine.apply(entry), to: machine, on: member) } catch {
            world.checks.report("simulation", "the reference state of \(member.id): \(error)")
        }
        world.checks.applied(entry, hash: machine.state.hash, by: member.id)
    }
}
