import Codec
import MVCC
import Raft
import ReplicaCore
import Storage

/// The state comparison between members: any finding that was not planted is a violation.
extension SimulatedMember {
    /// Half the rate of the server, to keep long runs fast.
    private static let comparisonInterval: UInt64 = 500_000

    private var isPlanted: Bool { world.settings.divergingHost == world.hostIndex(of: id) }

    func compareState() throws(StorageError) {
        world.schedule(after: Self.comparisonInterval, .compareState(process))
        try handle(.digests(stateMachine.digests()))
    }

    func check(_ finding: StateFinding) {
        switch finding {
        case .diverged where isPlanted:
            world.hosts[world.hostIndex(of: id)].isDiverged = true
            world.count("divergences found")
        case .diverged: world.checks.report("false alarm", "\(id): \(finding)")
        case .disputed, .resolved, .peerStatus:
            if world.settings.divergingHost == nil { world.checks.report("false alarm", "\(id): \(finding)") }
        }
    }

    /// Applies an entry. The diverging host grants a lease instead of applying the first leader's empty entry, which no other
    /// checker can detect.
    func applyOrDiverge(_ entry: LogEntry) throws(StorageError) -> AppliedOutcome {
        guard entry.payload.kind == EntryKind.empty.rawValue, entry.index.value == UInt64(world.settings.members + 1), isPlanted
        else { return try stateMachine.apply(entry) }
        var planted = entry
        planted.payload = MVCCCodec.encode(.grant(lease: 99, seconds: 60), time: 0, client: [], request: 0)
        _ = try stateMachine.apply(planted)
        return .nothing
    }
}
