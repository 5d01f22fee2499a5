import Raft

/// Tells the archiver how far this member has come, and whether it is still part of a quorum.
final class ArchiverFeed: ReplicaComponent {
    let context: ReplicaContext
    private let reads: Reads
    private var hadLeader: Bool = true
    private var isCatchingUp: Bool = false

    init(_ context: ReplicaContext, _ reads: Reads) {
        self.context = context
        self.reads = reads
    }

    /// Call regularly, once the member has caught up after its start.
    func tick() {
        files.archive(upTo: raft.applied.index)
        let hasLeader: Bool = raft.leaderTracker.current != .none
        if hasLeader != hadLeader { files.setHasLeader(hasLeader) }
        hadLeader = hasLeader
        guard hasLeader, !isCatchingUp, let request = files.catchUpRequest else { return }
        isCatchingUp = true
        reads.waitForReadIndex { [weak self] failure in
            guard let self else { return }
            isCatchingUp = false
            if failure == nil { files.answerCatchUp(request, at: raft.applied.index) }
        }
    }
}
